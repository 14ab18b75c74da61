package cluster

import (
	"bytes"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

// faultyMember is a member that gives a wrong response to each request, each time in another way.
type faultyMember struct {
	http.Handler
	answers *atomic.Int64
}

// braces are the start of a huge invalid error document.
var braces = bytes.Repeat([]byte("{"), 1<<20)

// wrongs are the ways to respond. Each function gets the correct response.
var wrongs = []func(w http.ResponseWriter, r *http.Request, a *httptest.ResponseRecorder){
	func(w http.ResponseWriter, _ *http.Request, a *httptest.ResponseRecorder) { // corrupt
		b := bytes.Clone(a.Body.Bytes())
		if len(b) > 0 {
			b[len(b)/2] ^= 1
		}
		_, _ = w.Write(b)
	},
	func(w http.ResponseWriter, _ *http.Request, a *httptest.ResponseRecorder) { // too short
		w.Header().Del("Content-Length")
		_, _ = w.Write(a.Body.Bytes()[:a.Body.Len()/2])
	},
	func(w http.ResponseWriter, _ *http.Request, a *httptest.ResponseRecorder) { // cut off
		_, _ = w.Write(a.Body.Bytes()[:a.Body.Len()/2])
		panic(http.ErrAbortHandler)
	},
	func(w http.ResponseWriter, _ *http.Request, a *httptest.ResponseRecorder) { // too long
		w.Header().Del("Content-Length")
		_, _ = w.Write(append(bytes.Clone(a.Body.Bytes()), "and more"...))
	},
	func(w http.ResponseWriter, _ *http.Request, a *httptest.ResponseRecorder) { // too long, with the matching length
		w.Header().Del("Content-Length")
		w.Header().Set(headSize, "99999999")
		_, _ = w.Write(append(bytes.Clone(a.Body.Bytes()), braces[:100<<10]...))
	},
	func(w http.ResponseWriter, _ *http.Request, a *httptest.ResponseRecorder) { // content and digest of another object
		other := bytes.Repeat([]byte("x"), a.Body.Len())
		w.Header().Set(headDigest, cache.Sum(other).String())
		_, _ = w.Write(other)
	},
	func(w http.ResponseWriter, _ *http.Request, a *httptest.ResponseRecorder) { // another range
		w.Header().Set(headOff, "7")
		_, _ = w.Write(a.Body.Bytes())
	},
	func(w http.ResponseWriter, r *http.Request, a *httptest.ResponseRecorder) { // slow: a byte each minute
		for _, b := range a.Body.Bytes() {
			if _, err := w.Write([]byte{b}); err != nil || http.NewResponseController(w).Flush() != nil || system.Sleep(r.Context(), time.Minute) != nil {
				return
			}
		}
	},
	func(_ http.ResponseWriter, r *http.Request, _ *httptest.ResponseRecorder) { <-r.Context().Done() }, // no response
	func(w http.ResponseWriter, r *http.Request, _ *httptest.ResponseRecorder) { // 103 responses for ever
		w.WriteHeader(http.StatusEarlyHints)
		_ = system.Sleep(r.Context(), 20*time.Second)
	},
	func(w http.ResponseWriter, _ *http.Request, _ *httptest.ResponseRecorder) { // an invalid error document
		w.WriteHeader(http.StatusTeapot)
		_, _ = w.Write(braces)
	},
	func(w http.ResponseWriter, _ *http.Request, _ *httptest.ResponseRecorder) { // a redirect
		w.Header().Set("Location", "https://10.0.0.9/")
		w.WriteHeader(http.StatusTemporaryRedirect)
	},
}

func (e faultyMember) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	honest := httptest.NewRecorder()
	honest.Code = 0
	e.Handler.ServeHTTP(final{honest}, r)
	maps.Copy(w.Header(), honest.Header())
	wrongs[int(e.answers.Add(1))%len(wrongs)](w, r, honest)
}

// final drops 103 responses and deadlines.
type final struct{ *httptest.ResponseRecorder }

func (f final) WriteHeader(code int) {
	if code >= 200 {
		f.ResponseRecorder.WriteHeader(code)
	}
}

// TestEvilMember checks thousands of wrong responses of a member. No wrong byte reaches a client, and the content comes
// from elsewhere.
// Guards against CVE-2025-59354, CVE-2025-59410, CVE-2025-59347, CVE-2025-59353.
func TestEvilMember(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		c := newCluster(t, w, 3)
		liar, answers := c.nodes[0], new(atomic.Int64)
		liar.setHandler(faultyMember{Handler: liar.handler(), answers: answers})
		asked, want := 0, int64(10_000)
		if !long {
			want = 300
		}
		for seed := uint64(0); answers.Load() < want && seed < 10*uint64(want); seed++ {
			ref := w.put(cache.KindBlob, "library/app", bytes.Repeat([]byte{byte(seed), byte(seed >> 8), byte(seed >> 16)}, 1000))
			if v := c.nodes[1].view.Load(); v.Ring.Owners(KeyOf(ref), 1)[0].Name != liar.Name {
				continue
			}
			for _, n := range c.nodes[1:] {
				n.router.Remotes.forgive(liar.Member)
				began := time.Now()
				err := n.pull(t.Context(), w, ref) // this compares the content
				for tries := 0; tries < 3 && (errors.Is(err, cache.ErrCorrupt) || errors.Is(err, cache.ErrUnavailable)); tries++ {
					err = n.pull(t.Context(), w, ref) // it was cut off, so the client retries
				}
				if err != nil {
					t.Fatalf("after %d answers: %v", answers.Load(), err)
				}
				if took := time.Since(began); took > 2*time.Minute {
					t.Errorf("it took %v", took)
				}
				asked++
			}
		}
		t.Logf("%d wrong answers to %d pulls", answers.Load(), asked)
		if answers.Load() < want {
			t.Errorf("%d wrong answers", answers.Load())
		}
	})
}

// forgive resets the statistics about a member.
func (r *Remotes) forgive(m Member) { r.clientOf(m).Health.Reset() }

// TestLiarsAreLeftAlone checks that a member stops asking another one that sent it corrupt bytes three times, and asks again after
// a minute. Each member keeps its own count.
func TestLiarsAreLeftAlone(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		c := newCluster(t, w, 3)
		liar, n, asked := c.nodes[0], c.nodes[1], new(atomic.Int64)
		honest, mended := liar.handler(), new(atomic.Bool)
		liar.setHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.TLS.PeerCertificates[0].Subject.CommonName == n.Name {
				asked.Add(1)
			}
			if mended.Load() {
				honest.ServeHTTP(w, r)
				return
			}
			lying{honest}.ServeHTTP(w, r)
		}))
		pull := func(from, to byte) {
			t.Helper()
			for seed := from; seed < to; seed++ {
				ref := w.put(cache.KindBlob, "library/app", bytes.Repeat([]byte{seed, 1}, 1000))
				if n.view.Load().Ring.Owners(KeyOf(ref), 1)[0].Name != liar.Name {
					continue
				}
				// The retry may go through the third member, which has to find out about the liar for itself.
				err := n.pull(t.Context(), w, ref)
				for retries := 0; retries < 2 && errors.Is(err, cache.ErrCorrupt); retries++ {
					err = n.pull(t.Context(), w, ref)
				}
				if err != nil {
					t.Errorf("want the blob after at most two retries, got %v", err)
				}
			}
		}
		for range 5 {
			pull(0, 4) // known already, so it does not count again
		}
		pull(0, 100)
		if got := asked.Swap(0); got != transport.MaxCorruptResponses {
			t.Errorf("%s asked the liar %d times, want %d", n.Name, got, transport.MaxCorruptResponses)
		}
		time.Sleep(2 * transport.CorruptCooldown)
		mended.Store(true)
		pull(100, 200)
		if asked.Load() == 0 {
			t.Errorf("%s never asked it again, want requests after the cooldown", n.Name)
		}
	})
}
