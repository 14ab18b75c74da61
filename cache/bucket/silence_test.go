package bucket

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// slowStore responds to everything after a delay, and moves one byte of a body per step.
type slowStore struct{ delay, step time.Duration }

const slowText = "0123456789"

func (s slowStore) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		if _, err := io.Copy(io.Discard, slowBody{r.Context(), r.Body, s.step}); err != nil {
			return nil, err
		}
	}
	if err := system.Sleep(r.Context(), s.delay); err != nil {
		return nil, err
	}
	header := http.Header{"Etag": {`"1"`}, "Last-Modified": {time.Now().UTC().Format(http.TimeFormat)}, "Content-Length": {"10"}}
	body := slowBody{r.Context(), strings.NewReader(slowText), s.step}
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(body), Request: r}, nil
}

type slowBody struct {
	ctx context.Context
	io.Reader
	step time.Duration
}

func (b slowBody) Read(p []byte) (int, error) {
	if err := system.Sleep(b.ctx, b.step); err != nil {
		return 0, err
	}
	return b.Reader.Read(p[:min(1, len(p))])
}

func clientOf(t *testing.T, store slowStore, login func(context.Context) (Login, error)) *Client {
	t.Helper()
	if login == nil {
		login = func(context.Context) (Login, error) { return Login{AccessKey: "key", SecretKey: secret}, nil }
	}
	c, err := NewClient(ClientOptions{Endpoint: url.URL{Scheme: "http", Host: "s3.test"}, Region: "us-east-1", Bucket: "images", Transport: store, Login: login})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestEveryRequestEndsAfterSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		hangingLogin := func(ctx context.Context) (Login, error) { return Login{}, system.Sleep(ctx, time.Hour) }
		for name, request := range map[string]func(*Client) error{
			"get":    func(c *Client) error { _, err := c.Get(ctx, "a", 0, -1); return err },
			"stat":   func(c *Client) error { _, err := c.Stat(ctx, "a"); return err },
			"list":   func(c *Client) error { _, _, err := c.List(ctx, "a", "", 1); return err },
			"put":    func(c *Client) error { return c.Put(ctx, "a", strings.NewReader("a"), 1, Writing{}) },
			"delete": func(c *Client) error { return c.Delete(ctx, "a") },
			"drop":   func(c *Client) error { return c.DropUnfinished(ctx, "a", time.Now()) },
		} {
			for _, c := range []*Client{clientOf(t, slowStore{delay: time.Hour}, nil), clientOf(t, slowStore{}, hangingLogin)} {
				began := time.Now()
				err := request(c)
				if !errors.Is(err, errSilent) || !errors.Is(err, content.ErrUnavailable) || time.Since(began).Truncate(time.Second) != defaultSilence {
					t.Errorf("%s ended after %v with %v, want an outage after %v", name, time.Since(began), err, defaultSilence)
				}
			}
		}
		time.Sleep(renewalTimeout)
	})
}

func TestTransfersThatProgressNeverEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientOf(t, slowStore{step: defaultSilence - time.Second}, nil)
		if err := c.Put(t.Context(), "a", strings.NewReader(slowText), int64(len(slowText)), Writing{}); err != nil {
			t.Errorf("the upload: %v, want success", err)
		}
		o, err := c.Get(t.Context(), "a", 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		defer o.Body.Close()
		time.Sleep(time.Hour) // The reader's own client is slow.
		if got, err := io.ReadAll(o.Body); string(got) != slowText || err != nil {
			t.Errorf("the download has %q and %v, want all of it", got, err)
		}
	})
}

func TestHangingCredentialsDelayNoPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		isFirst := true
		c := clientOf(t, slowStore{}, func(ctx context.Context) (Login, error) {
			if !isFirst {
				return Login{}, system.Sleep(ctx, time.Hour)
			}
			isFirst = false
			return Login{AccessKey: "key", SecretKey: secret, Until: time.Now().Add(time.Minute), Ends: time.Now().Add(time.Hour)}, nil
		})
		for range 3 {
			began := time.Now()
			if _, err := c.Stat(t.Context(), "a"); err != nil || time.Since(began) > renewalWait {
				t.Errorf("a request took %v and ended with %v, want it to use the credentials that are still valid", time.Since(began), err)
			}
			time.Sleep(25 * time.Minute)
		}
		s := newSite(t, newUpstream(t), c, WithoutLogin)
		began := time.Now()
		if _, err := s.pull(t.Context(), app.Blob(layerDigest)); err != nil || time.Since(began) != answerTime {
			t.Errorf("the pull took %v and ended with %v, want the registry's layer after %v", time.Since(began), err, answerTime)
		}
		time.Sleep(time.Hour)
	})
}

func TestSlowBucketIsWaitedForIfTheRegistryIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newUpstream(t)
		objects := &storage{fake: newFake()}
		newSite(t, registry, objects, WithoutLogin).pullImage(t)
		synctest.Wait()
		want, err := newSite(t, registry, objects, WithoutLogin).pull(t.Context(), app.Blob(layerDigest))
		if err != nil {
			t.Fatal(err)
		}
		objects.wait.Store(int64(3 * answerTime))
		registry.err.Store(new(content.ErrUnavailable))
		s := newSite(t, registry, objects, WithoutLogin)
		s.pullImage(t)
		if got, err := s.pull(t.Context(), app.Blob(layerDigest)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %q and %v, want the bucket's layer", got, err)
		}
	})
}
