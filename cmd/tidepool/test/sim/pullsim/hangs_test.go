package pullsim

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The default limits for a registry that does not respond.
const (
	overdueAfter   = 10 * time.Second
	repeatEvery    = 30 * time.Second
	verdictAfter   = overdueAfter + 30*time.Second // by then, a probe has failed too
	trialLasts     = 2 * time.Second
	requestTimeout = 5 * time.Minute

	fetches    = 64
	maxRepeats = fetches / 8

	slack = time.Second
)

var (
	withToken = origintest.Where(func(r *origintest.Request) bool { return r.Authorized() })
	stillOpen = origintest.Where(func(r *origintest.Request) bool { return !r.Over })
)

// newPatientBench returns a bench with an ordinary registry, and a client that waits for as long as tidepool does.
func newPatientBench(t *testing.T, topology string) *bench {
	b := newBench(t, habits.Habit{Apply: func(*habits.Registry) {}}, topology)
	b.model = oldContainerd
	return b
}

// inTopologies runs a test in each topology. The cache has already served one image, so it knows a manifest for its probes.
func inTopologies(t *testing.T, name string, test func(t *testing.T, b *bench, cachesInARow time.Duration)) {
	for _, topology := range topologies {
		t.Run(name+"/"+topology, func(t *testing.T) {
			testenv.ExtendedUnless(t, topology != "cluster")
			cachesInARow := time.Duration(1)
			if topology != "single" {
				testenv.Slow(t)
				cachesInARow = 2
			}
			synctest.Test(t, func(t *testing.T) {
				b := newPatientBench(t, topology)
				must(t, b.pull(t.Context(), b.publish()))
				b.registry.Forget()
				test(t, b, cachesInARow)
			})
		})
	}
}

// during returns a rule for the matching requests that arrive before end is called. A request that the rule holds is never answered.
func (b *bench) during(matches ...origintest.Match) (rule *origintest.Rule, end func()) {
	var isOver atomic.Bool
	isEarly := origintest.Where(func(*origintest.Request) bool { return !isOver.Load() })
	return b.registry.When(append(matches, isEarly)...), func() { isOver.Store(true) }
}

// insist repeats a pull every second until it works, for up to a quarter of an hour.
func (b *bench) insist(t *testing.T, m published) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		err := b.pull(t.Context(), m)
		if err == nil {
			return
		}
		if time.Since(began) > 15*time.Minute {
			t.Fatalf("the pull still fails, want it to work after the recovery: %v", err)
		}
	}
}

// A kubelet pulls one image at a time, so a pull that hangs also holds up the ones that are cached.
func TestSustainedHangFailsPullsEarly(t *testing.T) {
	testenv.Extended(t)
	for name, matches := range map[string][]origintest.Match{"everything": nil, "manifests": {origintest.Manifest, withToken}} {
		inTopologies(t, name, func(t *testing.T, b *bench, cachesInARow time.Duration) {
			rule, end := b.during(matches...)
			rule.Hang()
			first := b.publish()
			began := time.Now()
			for m := first; time.Since(began) < 10*time.Minute; m = b.publish() {
				limit := cachesInARow * verdictAfter
				if time.Since(began) > 4*time.Minute { // By now, every member has had its verdict.
					limit = cachesInARow * trialLasts
				}
				asked := time.Now()
				if err := b.pull(t.Context(), m); err == nil || time.Since(asked) > limit+slack {
					t.Fatalf("%v into the hang, a pull ended after %v with %v, want a failure within %v",
						asked.Sub(began), time.Since(asked), err, limit)
				}
				time.Sleep(5 * time.Second)
			}
			end()
			recovered := time.Now()
			b.insist(t, first)
			if took := time.Since(recovered); took > repeatEvery+slack {
				t.Errorf("the first image arrived %v after the recovery, want at most %v", took, repeatEvery)
			}
		})
	}
}

// Layers that hang look like those of a slow registry, so their clients wait. That wait has to end, and must not delay the recovery.
func TestSustainedHangOfLayersEndsAtTheTimeout(t *testing.T) {
	inTopologies(t, "", func(t *testing.T, b *bench, cachesInARow time.Duration) {
		rule, end := b.during(origintest.Blob)
		rule.Hang()
		m := b.publish()
		asked := time.Now()
		limit := cachesInARow * requestTimeout
		if err := b.pull(t.Context(), m); err == nil || time.Since(asked) > limit+slack {
			t.Errorf("the pull ended after %v with %v, want a failure within %v", time.Since(asked), err, limit)
		}
		end()
		recovered := time.Now()
		b.insist(t, m)
		if took := time.Since(recovered); took > repeatEvery+slack {
			t.Errorf("the image arrived %v after the recovery, want at most %v", took, repeatEvery)
		}
	})
}

func TestImageThatWasWantedDuringAHangArrivesSoonAfterIt(t *testing.T) {
	testenv.Extended(t)
	// The lengths fall into different phases of the repeats, before and after the verdict.
	lengths := []time.Duration{5 * time.Second, 12 * time.Second, 41 * time.Second, 110 * time.Second, 222 * time.Second}
	for name, hang := range map[string]struct {
		matches []origintest.Match
		inBody  bool
	}{
		"everything":      {},
		"tokens":          {matches: []origintest.Match{origintest.Token}},
		"layers":          {matches: []origintest.Match{origintest.Blob}},
		"token bodies":    {matches: []origintest.Match{origintest.Token}, inBody: true},
		"manifest bodies": {matches: []origintest.Match{origintest.Manifest, withToken}, inBody: true},
		"layer bodies":    {matches: []origintest.Match{origintest.Blob, withToken}, inBody: true},
	} {
		for _, length := range lengths {
			t.Run(fmt.Sprint(name, "/", length), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newPatientBench(t, "single")
					must(t, b.pull(t.Context(), b.publish()))
					time.Sleep(6 * time.Minute) // until the token has expired
					rule, end := b.during(hang.matches...)
					if hang.inBody {
						rule.StallAt(10)
					} else {
						rule.Hang()
					}
					recovery := time.Now().Add(length)
					time.AfterFunc(length, end)
					b.insist(t, b.publish())
					if late := time.Since(recovery); late > repeatEvery+2*slack {
						t.Errorf("the image arrived %v after the recovery, want at most %v", late, repeatEvery)
					}
				})
			})
		}
	}
}

// Clients ask for one new object a second, and leave after 20 seconds. /v2/ still responds.
func TestOverloadedRegistryGetsBoundedRequests(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	const clients = 330
	for kind, limit := range map[origintest.Kind]int{
		origintest.Manifest: int(verdictAfter/time.Second) + maxRepeats + 2, // the clients before the verdict, a probe and a trial
		origintest.Blob:     fetches + maxRepeats,
	} {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newPatientBench(t, "single")
				must(t, b.pull(t.Context(), b.publish()))
				b.registry.When(kind, withToken).Hang()
				b.registry.Forget()
				var mostOpen int
				var all sync.WaitGroup
				for range clients {
					m := b.publish()
					all.Go(func() { b.askBriefly(t, kind, m) })
					time.Sleep(time.Second)
					synctest.Wait() // the registry may not have noticed a request that was canceled at this instant
					mostOpen = max(mostOpen, b.registry.Count(kind, stillOpen))
				}
				all.Wait()
				if mostOpen > limit {
					t.Errorf("%d requests were open at once, want at most %d", mostOpen, limit)
				}
				if sent := b.registry.Count(); sent > clients {
					t.Errorf("the registry got %d requests, want no more than the %d that the clients would have sent directly", sent, clients)
				}
			})
		})
	}
}

// askBriefly requests an image's manifest or one of its layers, which has to hang.
func (b *bench) askBriefly(t *testing.T, kind origintest.Kind, m published) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	path := "manifests/" + m.tag
	if kind == origintest.Blob {
		path = "blobs/" + m.Blobs[1].Digest.String()
	}
	if res, err := b.request(ctx, http.MethodGet, path); err == nil {
		defer res.Body.Close()
		if res.StatusCode == http.StatusOK {
			t.Errorf("%s was served, want the registry's hang to affect it", path)
		}
	}
}

func TestRegistryThatFallsSilentInTheMiddleOfALayerReleasesItsClient(t *testing.T) {
	const limit = verdictAfter + repeatEvery // The download makes a few attempts to resume before it gives up.
	inTopologies(t, "", func(t *testing.T, b *bench, cachesInARow time.Duration) {
		b.registry.When(origintest.Blob, withToken).StallAt(100)
		time.AfterFunc(time.Second, func() { b.registry.When().Hang() })
		asked := time.Now()
		if err := b.pull(t.Context(), b.publish()); err == nil || time.Since(asked) > cachesInARow*limit {
			t.Errorf("the pull ended after %v with %v, want a failure within %v", time.Since(asked), err, cachesInARow*limit)
		}
	})
}
