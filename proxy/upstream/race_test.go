package upstream_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// mustTake fails unless f succeeds after exactly this time.
func mustTake(t *testing.T, want time.Duration, what string, f func() error) {
	t.Helper()
	if took, err := timed(f); took != want || err != nil {
		t.Errorf("%s took %v (%v), want success after %v", what, took, err, want)
	}
}

func TestBlobThatHangsComesFromTheNextEndpoint(t *testing.T) {
	for name, hang := range map[string]func(*origintest.Origin){
		"before the header": func(o *origintest.Origin) { o.When(origintest.Blob).Hang() },
		"after the header":  func(o *origintest.Origin) { o.When(origintest.Blob).StallAt(0) },
		"in the middle":     func(o *origintest.Origin) { o.When(origintest.Blob).StallAt(100) },
	} {
		inVirtualTime(t, name, func(t *testing.T) {
			p := newPair(t)
			hang(p.first)
			fetch := func() error {
				blob := p.image.Blobs[1]
				_, got, err := slurp(t.Context(), p.registries, blobRef(blob.Digest), content.Whole)
				if err == nil && !blob.Digest.Names(got) {
					return content.ErrCorrupt
				}
				return err
			}
			mustTake(t, 10*time.Second, "the first download", fetch)
			mustTake(t, 0, "the next download", fetch)
			time.Sleep(time.Minute)
			mustSlurp(t, p.registries, tagRef("latest"))
			s := p.registries.Stats()[0]
			if first := s.Endpoints[0]; first.Up || !strings.Contains(first.Error, "supplies no blobs") || s.Failures != 1 || s.Fetches != 0 {
				t.Errorf("got %+v, want one failure, and the first endpoint reported although it serves manifests", s)
			}
			p.first.Heal()
			mustTake(t, 0, "a download after the recovery", fetch)
			if first := circuitOf(p.registries); !first.Up {
				t.Errorf("got %+v, want the first endpoint to be in use again", first)
			}
		})
	}
}

// Whichever requests stall, wherever, and whether or not their servers support ranges, the reader gets exactly the bytes that it has asked for.
func TestStalledBodiesYieldTheRightBytes(t *testing.T) {
	const size = 100_000
	for _, seed := range tunetest.Seeds(t, 400, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12) {
		inVirtualTime(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			p := newPair(t)
			blob := p.second.PutBlob(repo, p.first.PutBlob(repo, origintest.Synthetic(1, size)))
			want := content.Whole
			if random.IntN(2) == 0 {
				want = content.Want{Off: random.Int64N(size / 2), N: 1 + random.Int64N(size/2)}
			}
			for _, o := range []*origintest.Origin{p.first, p.second} {
				for n := range random.IntN(4) {
					stall := o.When(origintest.Blob).Nth(n + 1).StallAt(random.Int64N(size / 3))
					time.AfterFunc(time.Duration(random.IntN(40))*5*time.Second, stall.Release)
				}
				if random.IntN(3) == 0 {
					o.When(origintest.Blob).NoRange()
				}
			}
			a, got, err := slurp(t.Context(), p.registries, blobRef(blob.Digest()), want)
			length := want.N
			if a.Off != want.Off || len(got) == size { // The server has ignored the range.
				length = -1
			}
			if err == nil {
				err = blob.Compare(bytes.NewReader(got), a.Off, length)
			}
			if fetches := p.registries.Stats()[0].Fetches; err != nil || fetches != 0 {
				t.Errorf("got %v with %d slots held, want the range %+v and no slot", err, fetches, want)
			}
		})
	}
}

func TestStalledBodyAtTheOnlyEndpointIsRetriedPeriodically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, o, h := overPit(t)
		blob := o.PutBlob(repo, origintest.Synthetic(1, 1000))
		o.When(origintest.Blob).Times(3).StallAt(0) // the request and its first two hedges
		time.AfterFunc(45*time.Second, func() {
			if s := h.Stats()[0]; s.Endpoints[0].Up || s.Endpoints[0].Circuit != "closed" || s.Failures != 1 {
				t.Errorf("got %+v during the stall, want it to be reported, with a closed circuit", s)
			}
		})
		mustTake(t, 70*time.Second, "the download", fetchBlob(t.Context(), h, blob))
		if state := circuitOf(h); !state.Up {
			t.Errorf("got %+v afterward, want the endpoint to be up", state)
		}
	})
}

// A stalled body is given up if no other request can continue it, so that the download's own retry takes over.
func TestStalledBodyWhoseHedgesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(*origintest.Rule)
		after time.Duration
		want  error
	}{
		"with 503":            {func(r *origintest.Rule) { r.Status(http.StatusServiceUnavailable) }, 40 * time.Second, content.ErrUnavailable},
		"with a shorter part": {func(r *origintest.Rule) { r.Partial(100, 50) }, 10 * time.Second, content.ErrUnavailable},
		"or have no size":     {func(r *origintest.Rule) { r.Header("Content-Range", "bytes 100-999/*") }, 10 * time.Second, nil},
	} {
		inVirtualTime(t, name, func(t *testing.T) {
			_, o, h := overPit(t)
			blob := o.PutBlob(repo, origintest.Synthetic(1, 1000))
			o.When(origintest.Blob).Once().StallAt(100)
			c.spoil(o.When(origintest.Blob).After(1))
			if took, err := timed(fetchBlob(t.Context(), h, blob)); took != c.after || !errors.Is(err, c.want) || content.IsFinal(err) {
				t.Errorf("got %v after %v, want %v after %v, and a retry to be allowed", err, took, c.want, c.after)
			}
		})
	}
}

// A load balancer closes connections that have been silent for 25 seconds, and the response takes 30 from the first request.
func TestHedgeOutlivesAnOriginalWhoseConnectionBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, o, h := overPit(t)
		o.When(origintest.Manifest).Once().Delay(25 * time.Second).Drop()
		o.When(origintest.Manifest).After(1).Delay(20 * time.Second)
		mustTake(t, 30*time.Second, "the request", func() error { return second(h.Resolve(t.Context(), tagRef("latest"), content.Whole)) })
	})
}

func TestFurtherRangesLeaveAnEndpointThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		a, _, err := slurp(t.Context(), p.registries, blobRef(p.image.Blobs[1].Digest), content.Want{N: 10})
		if err != nil {
			t.Fatal(err)
		}
		p.first.When(origintest.Blob).Hang()
		for _, want := range []time.Duration{10 * time.Second, 0} {
			mustTake(t, want, "a further range", func() error {
				rest, err := a.More.Open(t.Context(), content.Want{Off: 10, N: 10}, false)
				if err != nil {
					return err
				}
				return copyAll(rest.Body)
			})
		}
	})
}

// knownManifest is the evidence of a cache that has one manifest.
type knownManifest struct {
	noEvidence
	ref content.Ref
}

func (k knownManifest) Controls(content.Ref) []content.Ref { return []content.Ref{k.ref} }

func TestProbeAsksForAKnownManifest(t *testing.T) {
	for name, c := range map[string]struct {
		control func(*origintest.Rule)
		want    time.Duration
	}{
		"that hangs too":   {func(r *origintest.Rule) { r.Hang() }, 40 * time.Second},
		"that is served":   {func(*origintest.Rule) {}, 5 * time.Minute},
		"that was deleted": {func(r *origintest.Rule) { r.Status(http.StatusNotFound) }, 5 * time.Minute},
		"that is broken":   {func(r *origintest.Rule) { r.Status(http.StatusInternalServerError) }, 5 * time.Minute},
	} {
		inVirtualTime(t, name, func(t *testing.T) {
			_, o, h := overPit(t)
			known := o.PutImage(repo, "known", origintest.Spec{}).Top.Digest
			o.When(origintest.GET, origintest.Manifest).Hang()
			c.control(o.When(origintest.HEAD))
			ctx := content.Request{Evidence: knownManifest{ref: tagRef("").At(known)}}.Context(t.Context())
			took, err := timed(func() error { return second(h.Open(ctx, tagRef("latest"), content.Whole)) })
			wantErr(t, err, content.ErrUnavailable)
			if took != c.want {
				t.Errorf("the request failed after %v, want %v", took, c.want)
			}
		})
	}
}

func TestHedgeOfAManifestNeedsAReservation(t *testing.T) {
	for left, wantGETs := range map[int]int{50: 2, 12: 1} {
		synctest.Test(t, func(t *testing.T) {
			_, o, h := overPit(t)
			o.RateLimit(100, 6*time.Hour, "192.0.2.7")
			o.Spend("", 100-left)
			mustSlurp(t, h, tagRef("latest"))
			o.Forget()
			o.When(origintest.GET, origintest.Manifest).Delay(20 * time.Second)
			mustTake(t, 20*time.Second, "a revalidation", func() error {
				return second(h.Open(content.WithSpare(t.Context()), tagRef("latest"), content.Whole))
			})
			if got := o.Count(origintest.GET, origintest.Manifest); got != wantGETs {
				t.Errorf("with %d pulls left and a reserve of 10: %d GET requests, want %d", left, got, wantGETs)
			}
		})
	}
}

func TestSlowTokenCostsNoSecondPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, o, h := overPit(t)
		o.RequireToken(origintest.TokenServer{})
		o.When(origintest.Token).Delay(20 * time.Second)
		mustSlurp(t, h, tagRef("latest"))
		if got := o.Count(origintest.Manifest, origintest.Where((*origintest.Request).Authorized)); got != 1 {
			t.Errorf("%d authorized requests for the manifest, want 1", got)
		}
	})
}

func TestUnreachableTokenServerDoesNotOpenTheCircuitAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, o, h := overPit(t)
		origintest.ServeIn(t, &p.Net, "auth.test:80", o)
		o.RequireToken(origintest.TokenServer{Realm: "http://auth.test/token"})
		o.When(origintest.Token).Header("Connection", "close")
		mustSlurp(t, h, tagRef("latest"))
		p.open.Store(true)
		other := tagRef("latest")
		other.Repo = "library/other"
		wantErr(t, second(h.Resolve(t.Context(), other, content.Whole)), content.ErrUnavailable, "no connection to auth.test:80")
		mustSlurp(t, h, tagRef("latest")) // Its token is still valid.
	})
}

func TestEndpointWithAnUnreachableCDNIsAskedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network origintest.Net
		first, second := origintest.New(), origintest.New()
		first.RedirectBlobs("http://cdn.test", time.Hour)
		origintest.ServeIn(t, &network, "first.test:80", first)
		origintest.ServeIn(t, &network, "second.test:80", second)
		dial := func(ctx context.Context, kind, addr string) (net.Conn, error) {
			if addr == "cdn.test:80" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return network.DialContext(ctx, kind, addr)
		}
		h := registries(t, upstream.Options{Dial: dial}, upstream.Config{Endpoints: []string{"http://first.test", "http://second.test"}})
		for i, want := range []time.Duration{5 * time.Second, 0, 0} {
			blob := second.PutBlob(repo, first.PutBlob(repo, origintest.Synthetic(uint64(i), 100)))
			mustTake(t, want, fmt.Sprint("download ", i+1), fetchBlob(t.Context(), h, blob))
		}
	})
}

func TestUnreachableCDNDoesNotOpenTheCircuit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, o, h := overPit(t)
		blob := o.PutBlob(repo, origintest.Synthetic(1, 100))
		mustTake(t, 0, "the download that opens a connection", fetchBlob(t.Context(), h, blob))
		o.RedirectBlobs("http://cdn.test", time.Hour)
		p.open.Store(true)
		for i := range 5 {
			other := o.PutBlob(repo, origintest.Synthetic(uint64(2+i), 100))
			wantErr(t, fetchBlob(t.Context(), h, other)(), content.ErrUnavailable, "no connection to cdn.test:80")
		}
		if state := circuitOf(h); state.Circuit != "closed" {
			t.Errorf("got %+v, want a closed circuit, because the registry itself responds", state)
		}
	})
}

// net/http returns a connection to its pool before it delivers a response that has no body. Another request may close the pool just then.
func TestClosingIdleConnectionsFailsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, h := overPit(t)
		pool := h.Transport(tagRef("latest").Registry).(*http.Transport)
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{PutIdleConn: func(error) {
			pool.CloseIdleConnections()
			time.Sleep(time.Millisecond) // lets the request notice before its response is delivered
		}})
		if _, err := h.Resolve(ctx, tagRef("latest"), content.Whole); err != nil {
			t.Errorf("got %v, want the tag's digest", err)
		}
		time.Sleep(time.Second) // for the hook to return
	})
}

func TestSmallRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, o, h := overPit(t)
		o.When(origintest.Manifest).Delay(time.Minute)
		var all sync.WaitGroup
		for range 600 {
			all.Go(func() {
				began := time.Now()
				if _, err := h.Resolve(t.Context(), tagRef("latest"), content.Whole); err != nil {
					t.Errorf("a request failed after %v, want each to get its turn: %v", time.Since(began), err)
				}
			})
		}
		time.Sleep(15 * time.Second)
		if open := o.Count(origintest.Where(func(r *origintest.Request) bool { return !r.Over })); open != 256+8 {
			t.Errorf("%d requests are open, want 256 and 8 hedges", open)
		}
		all.Wait()
	})
}

// There are more hanging lists than an endpoint has slots or hedges.
func TestHangingListsDelayNothingElse(t *testing.T) {
	refs := map[origintest.Kind]content.Ref{
		origintest.Tags: tagsRef(), origintest.Referrers: referrersRef(content.Sum([]byte("subject"))), origintest.Manifest: tagRef("latest"),
	}
	hangs := map[string]func(*origintest.Rule) *origintest.Rule{
		"before the header": (*origintest.Rule).Hang,
		"before the body":   func(r *origintest.Rule) *origintest.Rule { return r.StallAt(0) },
		"within the body":   func(r *origintest.Rule) *origintest.Rule { return r.StallAt(10) },
	}
	for _, hanging := range []origintest.Kind{origintest.Tags, origintest.Referrers} {
		for where, hang := range hangs {
			inVirtualTime(t, string(hanging)+" "+where, func(t *testing.T) {
				_, o, h := overPit(t)
				ctx, leave := context.WithCancel(t.Context())
				fetch := func(kind origintest.Kind) func() error {
					return func() error {
						_, _, err := slurp(ctx, h, refs[kind], content.Whole)
						return err
					}
				}
				hang(o.When(hanging))
				var crowd sync.WaitGroup
				for range 300 {
					crowd.Go(func() { _ = fetch(hanging)() })
				}
				time.Sleep(15 * time.Second)

				if open := o.Count(origintest.Where(func(r *origintest.Request) bool { return !r.Over })); open != 256+8 {
					t.Errorf("%d lists are open, want 256 and 8 hedges", open)
				}
				for kind := range refs {
					if kind != hanging {
						mustTake(t, 0, "a request for the "+string(kind), fetch(kind))
					}
				}
				o.When(origintest.Manifest).Once().Hang()
				mustTake(t, 10*time.Second, "a lost request for a manifest", fetch(origintest.Manifest))
				leave()
				crowd.Wait()
			})
		}
	}
}

// A push's lookups and tokens are repeated like any read, and its writes are sent once, however long they take.
func TestOnlyTheReadsOfAPushAreRaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tokens, lookups, writes atomic.Int64
		dial := rawInMemory(t, "hub.test:80", func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			switch {
			case r.URL.Path == "/token" && tokens.Add(1) > 1:
				fmt.Fprint(w, `{"token":"t"}`)
			case r.URL.Path == "/v2/":
			case r.URL.Path != "/token" && r.Header.Get("Authorization") == "":
				w.Header().Set("WWW-Authenticate", `Bearer realm="http://hub.test/token"`)
				w.WriteHeader(http.StatusUnauthorized)
			case r.Method == http.MethodPut:
				writes.Add(1)
				time.Sleep(time.Minute)
				w.WriteHeader(http.StatusCreated)
			case r.URL.Path != "/token" && lookups.Add(1) > 1:
				w.WriteHeader(http.StatusNotFound)
			default:
				<-r.Context().Done()
			}
		})
		h := registries(t, upstream.Options{Dial: dial}, upstream.Config{Endpoints: []string{"http://mirror.test", "http://hub.test"}, Push: true})
		manifest := fmt.Sprintf(`{"schemaVersion":2,"subject":{"mediaType":%q,"digest":%q,"size":2}}`, content.TypeImage, content.Sum(nil))
		mustTake(t, 2*(10*time.Second+time.Minute), "a push with a lost token and a lost list of referrers", func() error {
			return h.PushManifest(t.Context(), tagRef("signature"), content.TypeImage, []byte(manifest))
		})
		if writes.Load() != 2 {
			t.Errorf("%d writes, want the manifest and the list once each", writes.Load())
		}
	})
}

func TestLostRequestsOutsideAFetchAreRepeated(t *testing.T) {
	for name, request := range map[string]func(context.Context, *upstream.Registries) error{
		"a delta": func(ctx context.Context, h *upstream.Registries) error {
			return second(h.OpenDelta(ctx, content.Delta{Layer: blobRef(content.Sum(nil))}, content.Whole))
		},
		"a control request": func(ctx context.Context, h *upstream.Registries) error {
			return second(h.Resolve(content.Request{Evidence: everythingWasServed{}}.Context(ctx), tagRef("deleted"), content.Whole))
		},
	} {
		inVirtualTime(t, name, func(t *testing.T) {
			_, o, h := overPit(t)
			o.When(origintest.Where(func(r *origintest.Request) bool { return r.Ref != "deleted" })).Once().Hang()
			took, err := timed(func() error { return request(t.Context(), h) })
			wantErr(t, err, content.ErrNotFound)
			if took != 10*time.Second {
				t.Errorf("took %v, want 10s", took)
			}
		})
	}
}

func TestLoginCheckLeavesAnEndpointThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		p.first.When().Hang()
		conf := upstream.Config{Endpoints: []string{"http://first.test", "http://second.test"}, CallerTTL: time.Minute}
		h := registries(t, upstream.Options{Dial: p.DialContext}, conf)
		mustTake(t, 10*time.Second, "the check", func() error { return h.CheckLogin(t.Context(), "reg.test") })
	})
}

type everythingWasServed struct{ noEvidence }

func (everythingWasServed) Contradicts(content.Ref, error) bool { return true }

// narrowConn receives 100 bytes a second.
type narrowConn struct{ net.Conn }

func (c narrowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 100)])
	if n > 0 {
		time.Sleep(time.Second)
	}
	return n, err
}

// A read returns only when a whole chunk, or a whole TLS record, has arrived.
func TestNarrowLinkIsNotRaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network origintest.Net
		o := origintest.New()
		blob := o.PutBlob(repo, origintest.Synthetic(1, 20_000))
		o.When(origintest.Blob).NoLength()
		dial := func(ctx context.Context, kind, addr string) (net.Conn, error) {
			c, err := network.DialContext(ctx, kind, addr)
			return narrowConn{c}, err
		}
		h := registries(t, upstream.Options{Dial: dial}, at(origintest.ServeIn(t, &network, "hub.test:80", o)))
		a, err := h.Open(t.Context(), blobRef(blob.Digest()), content.Whole)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		if _, err := io.ReadFull(a.Body, make([]byte, 20_000)); err != nil || o.Count() != 1 {
			t.Errorf("got %v after %d requests, want the blob from one", err, o.Count())
		}
	})
}

func TestSlowLayerIsHedgedAndReportedAsSlow(t *testing.T) {
	inVirtualTime(t, "75 seconds", func(t *testing.T) {
		o := origintest.New()
		blob := o.PutBlob(repo, origintest.Synthetic(1, 100))
		o.When(origintest.Blob).Delay(75 * time.Second)
		var n origintest.Net
		h := registries(t, upstream.Options{Dial: n.DialContext}, at(origintest.ServeIn(t, &n, "hub.test:80", o)))
		time.AfterFunc(74*time.Second, func() {
			if state := circuitOf(h); !state.Up || !state.Slow {
				t.Errorf("during the wait the endpoint is %+v, want it up and slow", state)
			}
		})
		mustSlurp(t, h, blobRef(blob.Digest()))
		if state := circuitOf(h); !state.Up || state.Slow {
			t.Errorf("afterwards the endpoint is %+v, want it healthy", state)
		}
		repeats := uint64(o.Count(origintest.Blob) - 1)
		if s := h.Stats()[0]; s.Hedges != repeats || repeats == 0 || s.Failures != 0 {
			t.Errorf("got %d hedges and %d failures, want the %d repeats that the registry saw, and no failure", s.Hedges, s.Failures, repeats)
		}
	})
}

func TestProxyThatOpensNoTunnelFailsLikeAConnection(t *testing.T) {
	for _, scheme := range []string{"http", "socks5"} {
		inVirtualTime(t, scheme, func(t *testing.T) {
			proxy := http.ProxyURL(&url.URL{Scheme: scheme, Host: "proxy.test:3128"})
			h := registries(t, upstream.Options{Dial: silent, Proxy: proxy}, upstream.Config{})
			took, err := timed(func() error { return second(h.Resolve(t.Context(), tagRef("latest"), content.Whole)) })
			wantErr(t, err, content.ErrUnavailable, "proxy error: the proxy proxy.test:3128 has not opened a tunnel within 30s")
			if state := circuitOf(h); took != 30*time.Second || state.Circuit != "open" {
				t.Errorf("after %v the endpoint is %+v, want an open circuit after 30s", took, state)
			}
		})
	}
}
