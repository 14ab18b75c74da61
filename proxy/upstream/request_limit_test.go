package upstream_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// most is how many requests came in the fullest stretch of time of some length.
func (l *limiting) most(window time.Duration) (most int) {
	var came []time.Time
	for _, r := range l.Requests() {
		for came = append(came, r.Time); r.Time.Sub(came[0]) >= window; {
			came = came[1:]
		}
		most = max(most, len(came))
	}
	return most
}

// Whatever is asked, and by how many, the pace is never exceeded, and is used; tokens count.
func TestPaceIsKept(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	synctest.Test(t, func(t *testing.T) {
		l := limitingIn(t)
		l.RequireToken(origintest.TokenServer{})
		l.conf.Requests = upstream.Pace{Requests: 100, Window: time.Minute}
		h := l.registries(t, nil)
		var all sync.WaitGroup
		for i := range 40 {
			all.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(i), 1))
				ctx := content.WithUrgency(t.Context(), cache.Urgency(i%4))
				for range 30 {
					time.Sleep(rand.N(10 * time.Second))
					for _, err := range everyPath(ctx, h, l.img.Blobs[rng.IntN(2)].Digest) {
						if errors.Is(err, cache.ErrLimited) {
							time.Sleep(5 * time.Second)
						}
					}
				}
			})
		}
		all.Wait()
		took := time.Since(l.Requests()[0].Time)
		if n := l.most(time.Minute); n > 100 || float64(l.Count()) < 70*took.Minutes() {
			t.Errorf("%d in a minute, %d in %v", n, l.Count(), took)
		}
		if s := h.Stats()[0]; s.LimitedRequests != 0 || !s.Endpoints[0].Up {
			t.Errorf("%+v", s)
		}
	})
}

// Who has a client waiting goes first; who leaves is not waited for; who would wait too long is told so at once.
func TestPaceByUrgency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limitingIn(t)
		l.conf.Requests = upstream.Pace{Requests: 4, Window: time.Minute}
		h := l.registries(t, nil)
		for range 4 {
			mustSlurp(t, h, tagRef("latest"))
			time.Sleep(2 * time.Second) // so that their places become free one by one
		}
		time.Sleep(46 * time.Second)
		var mu sync.Mutex
		var order []cache.Urgency
		var all sync.WaitGroup
		ask := func(ctx context.Context, u cache.Urgency) {
			all.Go(func() {
				if _, err := h.Resolve(content.WithUrgency(ctx, u), tagRef("latest"), cache.Whole); err == nil {
					mu.Lock()
					defer mu.Unlock()
					order = append(order, u)
				}
			})
			synctest.Wait()
		}
		gone, leave := context.WithCancel(t.Context())
		ask(gone, cache.Interactive)
		ask(t.Context(), cache.Repair)
		leave()
		ask(t.Context(), cache.Interactive)
		began := time.Now()
		all.Wait()
		if took := time.Since(began); !slices.Equal(order, []cache.Urgency{cache.Interactive, cache.Repair}) || took > 25*time.Second {
			t.Errorf("%v in %v", order, took)
		}
		for range 2 {
			ask(t.Context(), cache.Interactive)
		}
		all.Wait()
		began = time.Now()
		_, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole)
		wantErr(t, err, cache.ErrLimited, "limits requests until", "requests")
		if time.Since(began) != 0 {
			t.Errorf("told after %v", time.Since(began))
		}
	})
}

// Refusals again and again teach a rate that is not far below what was served, and is raised again within minutes. One
// that is configured is kept to as it is written.
func TestRateIsLearned(t *testing.T) {
	for _, configured := range []upstream.Pace{{}, {Requests: 6000, Window: time.Minute}} {
		synctest.Test(t, func(t *testing.T) {
			l := limitingIn(t)
			l.conf.Requests = configured
			h := l.registries(t, nil)
			head := func(n int) {
				for range n {
					if _, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil {
						t.Error(err)
					}
				}
			}
			for range 3 { // of 50 each
				head(50)
				l.When().Status(429).Once()
				head(1)
			}
			pace := h.Stats()[0].Endpoints[0].Pace
			if configured != (upstream.Pace{}) {
				if pace != configured {
					t.Errorf("%+v, and %+v is configured", pace, configured)
				}
				return
			}
			if pace.Window != time.Minute || pace.Requests < 1500 || pace.Requests > 6000 { // 50 in about a second
				t.Errorf("learned %+v", pace)
			}
			if again := l.registries(t, h.Ledger()).Stats()[0].Endpoints[0]; again.Pace != (upstream.Pace{}) || !again.Quiet.IsZero() {
				t.Errorf("after a restart: %+v", again)
			}
			time.Sleep(time.Minute)
			if p := h.Stats()[0].Endpoints[0].Pace; p.Requests < 2*pace.Requests {
				t.Errorf("after a minute: %+v", p)
			}
			time.Sleep(2 * time.Minute)
			if p := h.Stats()[0].Endpoints[0].Pace; p != (upstream.Pace{}) {
				t.Errorf("after three minutes: %+v", p)
			}
		})
	}
}

// Where a registry refuses everything for a minute after a hundred requests in one, as Docker Hub does, that happens a few
// times in an hour, and more than half of what it allows is used.
func TestBansAreFew(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	synctest.Test(t, func(t *testing.T) {
		l := limitingIn(t)
		l.Ban(100, time.Minute, time.Minute)
		h := l.registries(t, nil)
		began, served := time.Now(), 0
		for time.Since(began) < time.Hour {
			if _, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil {
				time.Sleep(time.Second)
				continue
			}
			served++
		}
		t.Logf("%d requests served in an hour, %d bans, %d requests in all", served, l.Bans(), l.Count())
		if served < 60*60 || l.Bans() > 12 {
			t.Error("want 60 a minute, and 12 bans at the most")
		}
	})
}

// What a registry asked for ends when it said, also for the next process.
func TestQuietEndsAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limitingIn(t)
		l.When().Status(429).Header("Retry-After", "120").Once()
		h := l.registries(t, nil)
		_, err := h.Open(t.Context(), tagRef("latest"), cache.Whole)
		wantErr(t, err, cache.ErrLimited, "requests")
		before := l.Count()
		h = l.registries(t, h.Ledger())
		l.refuses(t, t.Context(), h)
		if n := l.Count(); n != before {
			t.Errorf("asked %d times more", n-before)
		}
		time.Sleep(2 * time.Minute)
		h = l.registries(t, h.Ledger())
		mustSlurp(t, h, tagRef("latest"))
	})
}
