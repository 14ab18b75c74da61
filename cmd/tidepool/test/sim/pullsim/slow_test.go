package pullsim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Nexus sends a layer's header only after it has fetched the whole layer, and starts over for each request.
func TestColdNexusIsNoSlowerThanDirectly(t *testing.T) {
	for _, delay := range []time.Duration{20 * time.Second, 3 * time.Minute} {
		inTopologies(t, delay.String(), func(t *testing.T, b *bench, cachesInARow time.Duration) {
			b.registry.When(origintest.Blob, withToken).Delay(delay)
			m := b.publish()
			asked := time.Now()
			must(t, b.pull(t.Context(), m))
			if took := time.Since(asked); took > delay+slack {
				t.Errorf("the pull took %v, want %v", took, delay)
			}
			repeats := 1 + int((delay-overdueAfter)/repeatEvery)
			limit := len(m.Blobs) * (1 + repeats) * int(cachesInARow)
			if sent := b.registry.Count(origintest.Blob, withToken); sent > limit {
				t.Errorf("the registry got %d requests for %d blobs, want at most %d", sent, len(m.Blobs), limit)
			}
		})
	}
}

func TestPromptRegistryGetsNoAdditionalRequest(t *testing.T) {
	for _, delay := range []time.Duration{0, overdueAfter - time.Second} {
		inTopologies(t, delay.String(), func(t *testing.T, b *bench, _ time.Duration) {
			b.registry.When().Delay(delay)
			m := b.publish()
			must(t, b.pull(t.Context(), m))
			time.Sleep(15 * time.Minute)
			b.expectOnlyRequestsOf(t, m)
		})
	}
}

// expectOnlyRequestsOf checks that the registry has got no more than containerd would have sent it: no repeat, and no probe.
func (b *bench) expectOnlyRequestsOf(t *testing.T, m published) {
	t.Helper()
	var got []string
	for _, r := range b.registry.Requests(withToken) {
		got = append(got, fmt.Sprint(r.Time.Format(time.TimeOnly), " ", r.Method, " ", r.Path, " ", r.Range))
	}
	if want := 2 + len(m.Blobs); len(got) > want {
		t.Errorf("the registry got these requests, want at most %d for the tag, the manifest and the blobs:\n%s", want, strings.Join(got, "\n"))
	}
	if pings := b.registry.Count(origintest.Ping); pings > 0 {
		t.Errorf("the registry got %d requests for /v2/, want none", pings)
	}
}

// The layers share the bandwidth, so each of them may pause for longer than a request that is overdue.
func TestSlowDownloadIsNotRaced(t *testing.T) {
	const rate = 8 << 10 // bytes per second
	for name, slowDown := range map[string]func(*deployed.Instance){
		"uplink limit": func(s *deployed.Instance) { s.Settings.In("uplink")["limit"] = fmt.Sprint(rate/8, "B/s") },
		"narrow link": func(s *deployed.Instance) {
			link := new(origintest.Line)
			link.Rate.Store(rate)
			s.Environment.Dial = link.Dial(s.Environment.Dial)
		},
	} {
		for _, habit := range []string{"ordinary", "only-http1"} {
			t.Run(name+"/"+habit, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					i := slices.IndexFunc(habits.All, func(h habits.Habit) bool { return h.Name == habit })
					b := newBench(t, habits.All[i], "single", slowDown)
					b.model = oldContainerd
					layers := slices.Repeat([]origintest.Layer{{Size: 36 << 10, Form: origintest.Raw}}, 8)
					m := published{"large", b.registry.PutImage("team/app", "large", origintest.Spec{Layers: layers})}
					asked := time.Now()
					must(t, b.pull(t.Context(), m))
					if took := time.Since(asked); took < 3*overdueAfter {
						t.Errorf("the pull took %v, want one that is slow enough to look overdue", took)
					}
					b.expectOnlyRequestsOf(t, m)
				})
			})
		}
	}
}
