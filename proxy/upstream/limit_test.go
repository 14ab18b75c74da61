package upstream_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// What a refusal says of when to ask again is believed, within reason; what no client would wait for is refused until then.
func TestLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for name, c := range map[string]struct {
			spoil func(*origintest.Rule)
			want  cache.LimitedError
		}{
			"seconds":   {func(r *origintest.Rule) { r.Header("Retry-After", "120") }, cache.LimitedError{Until: now.Add(2 * time.Minute)}},
			"a date":    {func(r *origintest.Rule) { r.Header("Retry-After", now.Add(time.Hour).UTC().Format(http.TimeFormat)) }, cache.LimitedError{Until: now.Add(time.Hour)}},
			"for ever":  {func(r *origintest.Rule) { r.Header("Retry-After", "99999999") }, cache.LimitedError{Until: now.Add(24 * time.Hour)}},
			"ratelimit": {func(r *origintest.Rule) { r.Header("RateLimit-Reset", "60") }, cache.LimitedError{Until: now.Add(time.Minute)}},
			"whose":     {func(r *origintest.Rule) { r.Header("Docker-RateLimit-Source", "192.0.2.7") }, cache.LimitedError{Of: "pulls", Whose: "192.0.2.7", Until: now.Add(time.Minute)}},
		} {
			l := limitingIn(t)
			c.spoil(l.When().Status(429))
			h := l.registries(t, nil)
			_, err := h.Open(t.Context(), tagRef("latest"), cache.Whole)
			var got *cache.LimitedError
			if !errors.As(err, &got) || !errors.Is(err, cache.ErrLimited) {
				t.Fatalf("%s: %v", name, err)
			}
			if c.want.Of == "" {
				c.want.Of = "requests"
			}
			jitter := got.Until.Sub(c.want.Until)
			if got.Registry != "reg.test" || got.Of != c.want.Of || got.Whose != c.want.Whose || jitter < 0 || jitter > c.want.Until.Sub(now)/10 {
				t.Errorf("%s: %+v", name, got)
			}
			if s := h.Stats()[0]; s.LimitedPulls+s.LimitedRequests != 1 || s.Failures != 0 || !s.Endpoints[0].Up {
				t.Errorf("%s: %+v", name, s)
			}
		}
	})
}

// One refusal costs those who wait as long as it says, or about a second, and leaves nothing behind.
func TestOneRefusal(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	for name, c := range map[string]struct {
		spoil       func(*origintest.Rule)
		least, most time.Duration
	}{
		"nothing":        {func(*origintest.Rule) {}, time.Second, 1500 * time.Millisecond},
		"Retry-After: 1": {func(r *origintest.Rule) { r.Header("Retry-After", "1") }, time.Second, 1500 * time.Millisecond},
		"Retry-After: 5": {func(r *origintest.Rule) { r.Header("Retry-After", "5") }, 5 * time.Second, 6 * time.Second},
		"a date gone by": {func(r *origintest.Rule) { r.Header("Retry-After", "Fri, 01 Jan 1999 15:04:05 GMT") }, time.Second, 1500 * time.Millisecond},
		"a Unix time":    {func(r *origintest.Rule) { r.Header("RateLimit-Reset", "1790000000") }, time.Second, 1500 * time.Millisecond},
		"beyond numbers": {func(r *origintest.Rule) { r.Header("Retry-After", "99999999999999999999999") }, time.Second, 1500 * time.Millisecond},
		"nonsense":       {func(r *origintest.Rule) { r.Header("Retry-After", "-5") }, time.Second, 1500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := limitingIn(t)
				c.spoil(l.When().Status(429).Once())
				h := l.registries(t, nil)
				began := time.Now()
				_, _, err := slurp(t.Context(), h, tagRef("latest"), cache.Whole)
				if took := time.Since(began); err != nil || took < c.least || took > c.most {
					t.Errorf("%v after %v, want it after %v", err, took, c.least)
				}
				began = time.Now()
				for range 1000 {
					if _, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil {
						t.Fatal(err)
					}
				}
				if took := time.Since(began); took > 0 {
					t.Errorf("1000 requests later took %v", took)
				}
			})
		})
	}
}

// GHCR writes into the text of its refusals when to ask again, which is at once.
func TestRetryAfterInTheText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limitingIn(t)
		listener, err := l.net.Listen("ghcr.test:80")
		if err != nil {
			t.Fatal(err)
		}
		refused := false
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if refused {
				l.ServeHTTP(w, r)
				return
			}
			refused = true
			w.WriteHeader(http.StatusTooManyRequests)
			_, _ = io.WriteString(w, `{"errors":[{"code":"TOOMANYREQUESTS","message":"retry-after: 985µs, allowed: 44000/minute"}]}`)
		})}
		var serving sync.WaitGroup
		serving.Go(func() { _ = s.Serve(listener) })
		defer func() { _ = s.Close(); serving.Wait() }()
		l.conf.Endpoints = []string{"http://ghcr.test"}
		began := time.Now()
		mustSlurp(t, l.registries(t, nil), tagRef("latest"))
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("it took %v", took)
		}
	})
}

// What Docker Hub says of its limit, with and without pulls left.
func TestDockerHubsLimit(t *testing.T) {
	o := origintest.New()
	o.PutImage(repo, "latest", origintest.Spec{})
	o.RateLimit(2, 6*time.Hour, "192.0.2.7")
	h := registries(t, upstream.Options{}, at(origintest.Serve(t, o)))
	if s := h.Stats()[0].Endpoints[0]; len(s.Accounts) != 0 {
		t.Errorf("before it said anything: %+v", s)
	}
	for range 2 {
		mustSlurp(t, h, tagRef("latest"))
	}
	if s := h.Stats()[0].Endpoints[0]; len(s.Accounts) != 1 || s.Accounts[0].Limit != 2 || s.Accounts[0].Remaining != 0 {
		t.Errorf("%+v", s)
	}
	for range 5 {
		if _, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil {
			t.Errorf("a HEAD is no pull: %v", err)
		}
	}
	_, err := h.Open(t.Context(), tagRef("latest"), cache.Whole)
	var limit *cache.LimitedError
	if !errors.As(err, &limit) || limit.Whose != "192.0.2.7" || !strings.Contains(limit.Detail, "TOOMANYREQUESTS") {
		t.Errorf("%+v", err)
	}
}

// An endless response is abandoned at the size limit. The network is in memory, because a kernel's socket buffers can accept tens of
// megabytes that nobody reads.
// Guards against go-containerregistry#1711, go-containerregistry#2296, containerd@e95b753.
func TestCVE_2017_11468_EndlessDocuments(t *testing.T) {
	const buffers = 1 << 20 // of the HTTP server and client
	for name, c := range map[string]struct {
		what  origintest.Kind
		ref   cache.Ref
		limit int64
		kind  error
	}{
		"manifest": {origintest.Manifest, tagRef("latest"), 4 << 20, cache.ErrUnsupported},
		"tags":     {origintest.Tags, tagsRef(), 16 << 20, cache.ErrUnsupported},
		"token":    {origintest.Token, tagRef("latest"), 1 << 20, cache.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			o := origintest.New()
			o.PutImage(repo, "latest", origintest.Spec{})
			o.RequireToken(origintest.TokenServer{})
			o.When(c.what, origintest.GET).Endless()
			var network origintest.Net
			h := registries(t, upstream.Options{Dial: network.DialContext}, at(origintest.ServeIn(t, &network, "hub.test:80", o)))
			_, err := h.Open(soon(t), c.ref, cache.Whole)
			wantErr(t, err, c.kind)
			if n := int64(h.Stats()[0].Bytes); n < c.limit || n > c.limit+64<<10 {
				t.Errorf("%d bytes were read, of which %d count", n, c.limit)
			}
			if err := o.AwaitIdle(soon(t)); err != nil {
				t.Fatal(err)
			}
			if n := o.Bytes(c.what); n > c.limit+buffers {
				t.Errorf("%d bytes were sent, want at most %d", n, c.limit+buffers)
			}
		})
	}
}
