package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// amazon answers as Amazon documents it for a bucket with a default retention (Object Lock), where that differs from versitygw. That
// one gets all other requests with their own Host, and checks signatures and checksums.
type amazon struct {
	t          *testing.T
	host, addr string // what requests must name, and where versitygw listens
	next       http.RoundTripper
}

func refusal(status int, code, message string) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
	return w.Result()
}

func (a amazon) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != a.host {
		a.t.Errorf("a request to %s, not to %s", r.URL.Host, a.host)
	}
	if r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "" {
		return refusal(http.StatusBadRequest, "InvalidRequest",
			"Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"), notSent(r, nil)
	}
	r = r.Clone(r.Context())
	r.Host, r.URL.Scheme, r.URL.Host = a.host, "http", a.addr
	return a.next.RoundTrip(r)
}

func atAmazon(t *testing.T, endpoint, region, host string) (*Client, amazon) {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	storage := amazon{t, host, serve(t, "--region", region, "--virtual-domain", endpoint), transport}
	c, err := NewClient(ClientOptions{Endpoint: url.URL{Scheme: "https", Host: endpoint}, Region: region, Bucket: "images", Transport: storage,
		Login: func(context.Context) (Login, error) {
			return Login{AccessKey: "tidepool", SecretKey: secret, Until: time.Now().Add(time.Minute)}, nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	return c, storage
}

// TestAmazon pushes to locked buckets in several regions. Requests and URLs for clients must name the configured host.
func TestAmazon(t *testing.T) {
	testenv.Slow(t)
	for _, x := range []struct{ endpoint, region, host string }{
		{"s3.eu-central-1.amazonaws.com", "eu-central-1", "images.s3.eu-central-1.amazonaws.com"},
		{"s3.dualstack.eu-west-1.amazonaws.com", "eu-west-1", "images.s3.dualstack.eu-west-1.amazonaws.com"},
		{"s3.me-west-1.amazonaws.com", "me-west-1", "images.s3.me-west-1.amazonaws.com"},
		{"s3.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1", "s3.eusc-de-east-1.amazonaws.eu"},
	} {
		t.Run(x.region, func(t *testing.T) {
			c, storage := atAmazon(t, x.endpoint, x.region, x.host)
			b := open(t, c)
			mustPush(t, b, "latest", "first")
			mustPush(t, b, "latest", "layer")
			if err := whole(t.Context(), b, tagged("latest")); err != nil || b.State() != (State{Since: b.State().Since}) {
				t.Errorf("%v, and the state is %+v", err, b.State())
			}
			at, err := c.Sign(t.Context(), b.blobKey(content.Sum([]byte("layer"))), time.Minute)
			if err != nil {
				t.Fatal(err)
			}
			res, err := (&http.Client{Transport: storage}).Get(at)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if got, err := io.ReadAll(res.Body); string(got) != "layer" {
				t.Errorf("%s has %q, %v", at, got, err)
			}
		})
	}
}

func TestLockedBucketTakesParts(t *testing.T) {
	c, _ := atAmazon(t, "s3.us-east-1.amazonaws.com", "us-east-1", "images.s3.us-east-1.amazonaws.com")
	c.single = 10
	if err := c.Put(t.Context(), "large", bytes.NewReader(make([]byte, 11)), 11, Writing{}); err != nil {
		t.Error(err)
	}
}

type answering func(*http.Request) *http.Response

func (a answering) RoundTrip(r *http.Request) (*http.Response, error) { return a(r), notSent(r, nil) }

func page(status int, kind, text string) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", kind)
	w.WriteHeader(status)
	fmt.Fprint(w, text)
	res := w.Result()
	res.ContentLength = int64(len(text))
	return res
}

// TestOnlyMissingKeysAreMissing has the storage, or a proxy in its place, give one answer to all requests. An error is one short line.
func TestOnlyMissingKeysAreMissing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const html = "<html>\r\n<head><title>Sorry</title></head>\r\n<body>Sorry</body>\r\n</html>\r\n"
	for name, x := range map[string]struct {
		answer func() *http.Response
		want   error
	}{
		"no such key":    {func() *http.Response { return refusal(404, "NoSuchKey", "") }, content.ErrNotFound},
		"no such bucket": {func() *http.Response { return refusal(404, "NoSuchBucket", "") }, ErrRefused},
		"no such user":   {func() *http.Response { return refusal(404, "XAdminUserNotFound", "No user exists") }, ErrRefused},
		"many lines":     {func() *http.Response { return refusal(500, "InternalError", strings.Repeat("line\n", 500)) }, content.ErrUnavailable},
		"404 of a proxy": {func() *http.Response { return page(404, "text/plain", "404 page not found\n") }, content.ErrUnavailable},
		"404 as JSON":    {func() *http.Response { return page(404, "application/json", `{"message":"no route"}`) }, content.ErrUnavailable},
		"an empty 404":   {func() *http.Response { return page(404, "", "") }, content.ErrUnavailable},
		"502 as a page":  {func() *http.Response { return page(502, "text/html", html) }, content.ErrUnavailable},
		"413 as a page":  {func() *http.Response { return page(413, "text/html", html) }, ErrRefused},
		"a streamed login page": {func() *http.Response {
			res := page(200, "text/html", html)
			res.ContentLength = -1
			return res
		}, content.ErrUnavailable},
		"a login page": {func() *http.Response { return page(200, "text/html", html) }, content.ErrUnavailable},
	} {
		c, err := NewClient(ClientOptions{Endpoint: url.URL{Scheme: "http", Host: "storage.test"}, Region: "us-east-1", Bucket: "images",
			Transport: answering(func(*http.Request) *http.Response { return x.answer() }),
			Login:     func(context.Context) (Login, error) { return Login{AccessKey: "a", SecretKey: "b"}, nil }})
		if err != nil {
			t.Fatal(err)
		}
		_, read := c.Get(t.Context(), "key", 0, -1)
		_, _, listed := c.List(t.Context(), "key", "", 1)
		if _, err := c.Stat(t.Context(), "key"); x.want != ErrRefused && !errors.Is(err, x.want) {
			t.Errorf("%s: HEAD gave %v, want %v", name, err, x.want)
		}
		for _, err := range []error{read, listed, c.Put(t.Context(), "key", strings.NewReader("x"), 1, Writing{})} {
			if !errors.Is(err, x.want) || errors.Is(err, ErrRefused) != (x.want == ErrRefused) {
				t.Errorf("%s: %v, want %v", name, err, x.want)
			} else if text := err.Error(); strings.ContainsAny(text, "\n<") || len(text) > 400 {
				t.Errorf("%s: the error is %q", name, text)
			}
		}
	}
}

// unknownUser is a storage that answers 404 to an access key that it does not know. Only the answer to HEAD does not say why.
type unknownUser struct{ Objects }

func (unknownUser) Get(context.Context, string, int64, int64) (Object, error) {
	return Object{}, ErrRefused
}

func (unknownUser) List(context.Context, string, string, int) ([]Object, bool, error) {
	return nil, false, ErrRefused
}

func TestHeadDoesNotEndOutage(t *testing.T) {
	b := open(t, unknownUser{newFake()})
	for range 2 {
		if _, err := b.Resolve(t.Context(), app.Blob(content.Sum(nil)), content.Whole); !errors.Is(err, ErrRefused) {
			t.Errorf("a blob: %v", err)
		}
	}
	if _, _, _, err := b.Known(t.Context(), app.At(content.Sum(nil))); !errors.Is(err, ErrRefused) || b.State().Err == nil {
		t.Errorf("a manifest: %v, and the state is %+v", err, b.State())
	}
}
