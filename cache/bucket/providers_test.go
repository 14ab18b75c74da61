package bucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// provider is a model of Google's XML API or of Cloudflare R2. Both allow one write per key and second, and send no X-Amz-Request-Id. Google
// labels successful writes and multipart responses text/html, and R2 its 404 for HEAD text/plain.
type provider struct {
	t             *testing.T
	isGoogle      bool
	hidesID       bool // a proxy removes Google's own request ID
	writeInterval time.Duration

	mu                         sync.Mutex
	objects                    map[string]providerObject
	uploads                    map[string]map[int][]byte // by key, which is also the upload's ID
	version, throttled, tokens int
}

type providerObject struct {
	data    []byte
	version int
	written time.Time
	header  http.Header
}

func newProvider(t *testing.T, isGoogle bool) *provider {
	return &provider{t: t, isGoogle: isGoogle, writeInterval: time.Second, objects: map[string]providerObject{}, uploads: map[string]map[int][]byte{}}
}

func (p *provider) client() *Client {
	o := ClientOptions{Endpoint: url.URL{Scheme: "https", Host: "account.r2.cloudflarestorage.com"}, Region: "auto", Bucket: "my_images", Transport: p,
		Login: func(context.Context) (Login, error) { return Login{AccessKey: "key", SecretKey: secret}, nil }}
	if p.isGoogle {
		o.Endpoint.Host, o.KMSKey, o.StorageClass = "storage.googleapis.com", "key", "NEARLINE"
		o.Google = func(context.Context) (string, time.Time, error) {
			p.tokens++
			return "token", time.Now().Add(time.Hour), nil
		}
	}
	c, err := NewClient(o)
	if err != nil {
		p.t.Fatal(err)
	}
	return c
}

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(cmp.Or[io.ReadCloser](r.Body, http.NoBody))
	p.mu.Lock()
	defer p.mu.Unlock()
	res := p.respond(r, body)
	if p.isGoogle && !p.hidesID {
		res.Header.Set("X-Guploader-Uploadid", "1")
	}
	if r.Method == http.MethodHead {
		res.Body = http.NoBody
	}
	return res, notSent(r, err)
}

func (p *provider) respond(r *http.Request, body []byte) *http.Response {
	for name := range r.Header {
		if p.isGoogle && (strings.HasPrefix(name, "X-Amz-") || name == "If-Match" || name == "If-None-Match") {
			p.t.Errorf("%s %s has %s, which Google refuses or ignores", r.Method, r.URL, name)
		}
	}
	key, q := strings.TrimPrefix(r.URL.Path, "/my_images/"), r.URL.Query()
	o, exists := p.objects[key]
	switch {
	case p.isGoogle && r.Header.Get("Authorization") != "Bearer token":
		return refusal(http.StatusUnauthorized, "AuthenticationRequired", "")
	case q.Has("uploads") || q.Has("uploadId"):
		return p.multipart(r, key, body)
	case key == "":
		return p.list(q)
	case r.Method == http.MethodPut:
		return p.write(r, key, body, "")
	case r.Method == http.MethodDelete:
		delete(p.objects, key)
		return p.success(http.StatusNoContent, "")
	case !exists && r.Method == http.MethodHead && !p.isGoogle:
		return page(http.StatusNotFound, "text/plain;charset=UTF-8", "")
	case !exists:
		return refusal(http.StatusNotFound, "NoSuchKey", "")
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", o.header.Get("Content-Type"))
	w.Header().Set("ETag", fmt.Sprintf(`"%d"`, o.version))
	if p.isGoogle {
		w.Header().Set("ETag", `"an MD5"`)
		w.Header().Set("X-Goog-Generation", fmt.Sprint(o.version))
	}
	http.ServeContent(w, r, "", o.written, bytes.NewReader(o.data))
	return w.Result()
}

func (p *provider) success(status int, document string) *http.Response {
	if p.isGoogle {
		return page(status, "text/html; charset=UTF-8", document)
	}
	return page(status, "application/xml", document)
}

func (p *provider) write(r *http.Request, key string, body []byte, document string) *http.Response {
	old, exists := p.objects[key]
	want := cmp.Or(r.Header.Get("X-Goog-If-Generation-Match"), strings.Trim(r.Header.Get("If-Match"), `"`))
	switch {
	case want != "" && want != fmt.Sprint(old.version), exists && r.Header.Get("If-None-Match") == "*":
		return refusal(http.StatusPreconditionFailed, "PreconditionFailed", "")
	case exists && time.Since(old.written) < p.writeInterval:
		p.throttled++
		return refusal(http.StatusTooManyRequests, "SlowDown", "Reduce your concurrent request rate for the same object.")
	}
	p.version++
	p.objects[key] = providerObject{body, p.version, time.Now(), r.Header}
	return p.success(http.StatusOK, document)
}

func (p *provider) multipart(r *http.Request, key string, body []byte) *http.Response {
	result := func(name, fields string) string {
		return "<?xml version='1.0' encoding='UTF-8'?><" + name + "Result xmlns='http://s3.amazonaws.com/doc/2006-03-01/'>" +
			fields + "</" + name + "Result>"
	}
	q, parts, fields := r.URL.Query(), p.uploads[key], ""
	switch {
	case key == "":
		for key := range p.uploads {
			fields += fmt.Sprintf("<Upload><Key>%s</Key><UploadId>%[1]s</UploadId></Upload>", key)
		}
		return p.success(http.StatusOK, result("ListMultipartUploads", fields))
	case q.Has("uploads"):
		p.uploads[key] = map[int][]byte{}
		return p.success(http.StatusOK, result("InitiateMultipartUpload", "<UploadId>"+key+"</UploadId>"))
	case parts == nil:
		return refusal(http.StatusNotFound, "NoSuchUpload", "")
	case r.Method == http.MethodPut:
		number, _ := strconv.Atoi(q.Get("partNumber"))
		parts[number] = body
		return p.success(http.StatusOK, "")
	}
	var whole []byte
	for _, number := range slices.Sorted(maps.Keys(parts)) {
		whole = append(whole, parts[number]...)
		fields += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><Size>%d</Size></Part>", number, len(parts[number]))
	}
	if r.Method == http.MethodGet {
		return p.success(http.StatusOK, result("ListParts", fields))
	}
	delete(p.uploads, key)
	if r.Method == http.MethodDelete {
		return p.success(http.StatusNoContent, "")
	}
	return p.write(r, key, whole, result("CompleteMultipartUpload", "<Bucket>my_images</Bucket>"))
}

func (p *provider) list(q url.Values) *http.Response {
	var fields strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p.objects)) {
		if o := p.objects[key]; strings.HasPrefix(key, q.Get("prefix")) && key > cmp.Or(q.Get("marker"), q.Get("start-after")) {
			fmt.Fprintf(&fields, "<Contents><Key>%s</Key><Size>%d</Size><ETag>%d</ETag><LastModified>%s</LastModified></Contents>",
				key, len(o.data), o.version, o.written.UTC().Format(time.RFC3339Nano))
		}
	}
	return page(http.StatusOK, "application/xml", "<ListBucketResult>"+fields.String()+"</ListBucketResult>")
}

func forEachProvider(t *testing.T, test func(*testing.T, *provider)) {
	for _, name := range []string{"Google", "Google behind a proxy", "R2"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newProvider(t, name != "R2")
				p.hidesID = name == "Google behind a proxy"
				test(t, p)
			})
		})
	}
}

func TestProvidersTakeMultipartUploads(t *testing.T) {
	forEachProvider(t, func(t *testing.T, p *provider) {
		c := p.client()
		c.single = 1
		p.uploads["resumed"] = map[int][]byte{1: []byte("early")}
		p.uploads["abandoned"] = map[int][]byte{}
		for key, want := range map[string]string{"new": "layer", "resumed": "early"} {
			if err := c.Put(t.Context(), key, strings.NewReader("layer"), 5, Writing{}); err != nil || string(p.objects[key].data) != want {
				t.Errorf("%s has %q and %v, want %q", key, p.objects[key].data, err, want)
			}
		}
		if err := c.DropUnfinished(t.Context(), "", time.Now()); err != nil || len(p.uploads) > 0 {
			t.Errorf("garbage collection left %v and %v, want no open upload", p.uploads, err)
		}
	})
}

func TestPushesToOneRepositoryAreNotThrottled(t *testing.T) {
	forEachProvider(t, func(t *testing.T, p *provider) {
		b := open(t, p.client())
		mustPush(t, b, "first", "layer") // which also probes for conditional writes
		p.mu.Lock()
		p.throttled = 0
		p.mu.Unlock()
		for n := range 16 {
			mustPush(t, b, fmt.Sprint(n), fmt.Sprint("layer ", n))
		}
		p.mu.Lock() // the probe's object is deleted in the background
		defer p.mu.Unlock()
		if _, isNamed := p.objects[b.nameKey(app.Registry, app.Repo)]; p.throttled > 0 || !isNamed {
			t.Errorf("%d writes got 429, want none; the catalog has the repository: %v", p.throttled, isNamed)
		}
	})
}

func TestKeyIsUsedUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errIssuer := errors.New("STS returned 503")
		ends, renewals := time.Now().Add(time.Hour), 0
		c := clientOf(t, slowStore{}, func(context.Context) (Login, error) {
			if renewals++; renewals > 1 {
				return Login{}, errIssuer
			}
			return Login{AccessKey: "key", SecretKey: secret, Until: time.Now().Add(5 * time.Minute), Ends: ends}, nil
		})
		for ; time.Now().Before(ends); time.Sleep(time.Second) {
			if _, err := c.keys.get(t.Context()); err != nil {
				t.Fatalf("%v before the key expires: %v, want the key", time.Until(ends), err)
			}
		}
		if most := int(time.Hour / renewalPause); renewals < 2 || renewals > most {
			t.Errorf("%d renewals, want 2 to %d", renewals, most)
		}
		if _, err := c.Stat(t.Context(), "a"); !errors.Is(err, errIssuer) || !errors.Is(err, content.ErrUnavailable) {
			t.Errorf("with an expired key: %v, want the issuer's error", err)
		}
	})
}
