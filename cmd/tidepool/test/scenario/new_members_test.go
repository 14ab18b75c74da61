package scenario

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// newWorkload returns a workload without pods. The chart names the members of a StatefulSet after the Service that they join.
func newWorkload(t *testing.T, kind string, setup fleetSetup) *workload {
	w := &workload{pods: map[netip.Addr]bool{}}
	setup.service, setup.timing = w.lookup, shared.Timing{}.WithDefaults() // these tests are about the time that a start takes
	w.fleet = startFleet(t, origintest.New(), 0, setup)
	if kind == "StatefulSet" {
		w.namePrefix = "tidepool-"
	}
	w.hub.Put(repo, "1", smallImage(1))
	w.hub.Put(repo, "2", smallImage(2))
	return w
}

func workloadTest(t *testing.T, kind string, setup fleetSetup, test func(*testing.T, *workload)) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) { test(t, newWorkload(t, kind, setup)) })
}

// list has the Service list the first pods, whether they run or not.
func (w *workload) list(pods int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for n := range pods {
		w.pods[podAddress(n)] = true
	}
}

// silence has hosts drop all gossip.
func (w *workload) silence(from, to int) {
	var silent, others []netip.Addr
	for n := range 254 {
		if n >= from && n < to {
			silent = append(silent, podAddress(n))
		} else if n < 8 {
			others = append(others, podAddress(n))
		}
	}
	w.gossip.Cut(silent, others, false)
}

// startWithRecall starts some pods, and returns the path of an image that they have recalled.
func (w *workload) startWithRecall(pods int) (recalled string) {
	w.list(pods)
	for range pods {
		w.add()
	}
	w.awaitReady(w.members...)
	for _, m := range w.members {
		m.pulls("2", smallImage(2))
	}
	w.members[0].command("recall", `{"images":["app@%s"],"because":"GHSA-1"}`, smallImage(1).Top.Digest)
	return digestPath(smallImage(1).Top.Digest)
}

// takeDown stops a pod and removes its address, as while it waits for a node.
func (w *workload) takeDown(m *pool) {
	m.close()
	w.deletePods(m)
}

func (w *workload) bringUp(m *pool) {
	w.mu.Lock()
	w.pods[w.addressOf(m)] = true
	w.mu.Unlock()
	w.connect(&m.plan)
	m.open()
}

func wantWithin(t *testing.T, limit time.Duration, what string, do func()) {
	t.Helper()
	began := time.Now()
	if do(); time.Since(began) > limit {
		t.Errorf("%s takes %v, want %v at most", what, time.Since(began), limit)
	}
}

func TestNewMemberFindsTheRecallsAmongPodsThatDoNotListenYet(t *testing.T) {
	for name, silent := range map[string]int{"they refuse": 0, "they drop packets": 60} {
		t.Run(name, func(t *testing.T) {
			workloadTest(t, "DaemonSet", fleetSetup{}, func(t *testing.T, w *workload) {
				recalled := w.startWithRecall(2)
				// The old members must not find the new one first.
				added := func(context.Context, string) (pods []netip.Addr, err error) {
					for n := range 60 {
						pods = append(pods, podAddress(n))
					}
					return pods, nil
				}
				w.service = added
				w.silence(8, silent)
				for range 3 { // the first calls go to a random sample
					var m *pool
					wantWithin(t, 3*time.Second, "the first response", func() {
						m = w.add()
						m.isRecalled(t, recalled)
					})
					m.close()
				}
			})
		})
	}
}

func TestStatefulSetThatGrowsWaitsForPodZero(t *testing.T) {
	workloadTest(t, "StatefulSet", fleetSetup{}, func(t *testing.T, w *workload) {
		recalled := w.startWithRecall(1)
		first := w.members[0]
		w.list(3)
		w.takeDown(first)
		added := []*pool{w.add(), w.add()}
		for _, pause := range []time.Duration{0, 2 * time.Minute} {
			time.Sleep(pause)
			for _, m := range added {
				for _, a := range []answered{m.get(recalled), m.admin("/readyz")} {
					a.is(t, http.StatusServiceUnavailable)
					wantTexts(t, string(a.body), "tidepool-0")
				}
			}
		}
		wantWithin(t, 15*time.Second, "the start after pod 0 is back", func() {
			w.bringUp(first)
			w.awaitReady(w.members...)
		})
		for _, m := range w.members {
			m.isRecalled(t, recalled)
			m.pulls("2", smallImage(2))
		}
	})
}

func TestClientsOfANewPodWaitWhilePodZeroRestarts(t *testing.T) {
	workloadTest(t, "StatefulSet", fleetSetup{}, func(t *testing.T, w *workload) {
		recalled := w.startWithRecall(1)
		w.list(2)
		w.takeDown(w.members[0])
		added := w.add()
		var client sync.WaitGroup
		client.Go(func() { added.get(recalled).is(t, http.StatusForbidden) })
		time.Sleep(4 * time.Second)
		w.bringUp(w.members[0])
		client.Wait()
	})
}

func TestNewPodStopsWaitingForPodZero(t *testing.T) {
	workloadTest(t, "StatefulSet", fleetSetup{}, func(t *testing.T, w *workload) {
		w.list(2)
		w.takeDown(w.add())
		added := w.add()
		time.Sleep(9 * time.Minute)
		added.get("/v2/").is(t, http.StatusServiceUnavailable)
		time.Sleep(time.Minute + time.Second)
		added.admin("/readyz").is(t, http.StatusOK)
		added.pulls("1", smallImage(1))
	})
}

func TestPodWithContentOrABucketDoesNotWaitForPodZero(t *testing.T) {
	for name, hasBucket := range map[string]bool{"content": false, "a bucket": true} {
		t.Run(name, func(t *testing.T) {
			workloadTest(t, "StatefulSet", fleetSetup{hasBucket: hasBucket}, func(t *testing.T, w *workload) {
				recalled := w.startWithRecall(2)
				time.Sleep(5 * time.Second)
				second := w.members[1]
				w.takeDown(w.members[0])
				w.takeDown(second)
				if hasBucket {
					second.plan.dir = t.TempDir()
				}
				wantWithin(t, 4*time.Second, "its start", func() {
					w.bringUp(second)
					second.isRecalled(t, recalled)
					w.awaitReady(second)
				})
			})
		})
	}
}

func TestFirstInstallServesSoon(t *testing.T) {
	for _, kind := range []string{"StatefulSet", "DaemonSet"} {
		for _, dead := range []int{0, 1} {
			t.Run(fmt.Sprint(kind, " with ", dead, " dead addresses"), func(t *testing.T) {
				workloadTest(t, kind, fleetSetup{}, func(t *testing.T, w *workload) {
					w.list(3 + dead)
					w.silence(3, 3+dead)
					wantWithin(t, 25*time.Second, "the install", func() {
						var clients sync.WaitGroup
						for range 3 {
							m := w.add()
							clients.Go(func() { m.get(digestPath(smallImage(1).Top.Digest)).is(t, http.StatusOK) })
						}
						clients.Wait()
						w.awaitReady(w.members...)
					})
				})
			})
		}
	}
}

func TestMemberWithContentServesWhileItSearches(t *testing.T) {
	workloadTest(t, "DaemonSet", fleetSetup{}, func(t *testing.T, w *workload) {
		w.startWithRecall(1)
		m := w.members[0]
		m.close()
		w.list(2)
		w.silence(1, 2)
		wantWithin(t, 5100*time.Millisecond, "its start beside a silent address", func() {
			w.bringUp(m)
			wantWithin(t, 100*time.Millisecond, "the first pull", func() { m.pulls("2", smallImage(2)) })
			for strings.Contains(string(m.admin("/readyz").body), "rollbacks") {
				time.Sleep(50 * time.Millisecond)
			}
		})
	})
}

func TestWaitingClientsDoNotDelayAStop(t *testing.T) {
	workloadTest(t, "StatefulSet", fleetSetup{}, func(t *testing.T, w *workload) {
		w.takeDown(w.add())
		added := w.add()
		w.stopWithoutHandover(added)
		var client sync.WaitGroup
		client.Go(func() {
			if res, err := added.newClient().Get(added.url + "/v2/"); err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK {
				t.Error("a member that stops has served a client without the decisions")
			}
		})
		time.Sleep(time.Second)
		wantWithin(t, 2*time.Second, "the stop", added.close)
		client.Wait()
	})
}

// The last pod's environment still has the address of the Service that the chart has only for several replicas.
func TestLastPodReportsNoProblem(t *testing.T) {
	testenv.Slow(t)
	t.Setenv("TIDEPOOL_HEADLESS_IP_SERVICE_HOST", "127.0.1.250")
	bubble(t, "", func(t *testing.T) {
		w := newWorkload(t, "StatefulSet", fleetSetup{})
		w.startWithRecall(3)
		w.scaleDown()
		time.Sleep(2 * time.Minute)
		isIntended := func(p health.Problem) bool { return p.Kind == "offline" || p.Kind == "recall" }
		if problems := slices.DeleteFunc(docOf[health.Status](t, w.members[0], "/api/v1/status").Problems, isIntended); len(problems) > 0 {
			t.Errorf("the last pod reports %+v, want no problem", problems)
		}
	})
}

// runAlone restarts a member as a single server, and returns the flags that it had.
func runAlone(m *pool) (asMember map[string][]string) {
	m.close()
	asMember = maps.Clone(m.plan.flags)
	maps.DeleteFunc(m.plan.flags, func(name string, _ []string) bool {
		return strings.HasPrefix(name, "cluster-") || slices.Contains([]string{"join", "peer-listen", "replicas"}, name)
	})
	m.open()
	return asMember
}

func TestFormerMemberThatRanAloneBecomesALoneMemberAtOnce(t *testing.T) {
	fleetTest(t, 3, fleetSetup{replicas: 3}, func(t *testing.T, f *fleet) {
		m := f.members[0]
		m.pushImage(keptRepo, "1", smallImage(1))
		asMember := runAlone(m)
		for _, other := range f.members[1:] {
			other.close()
		}
		m.pushImage(keptRepo, "2", smallImage(2))
		m.close()
		delete(asMember, "join")
		m.plan.flags = asMember
		f.connect(&m.plan)
		wantWithin(t, 5*time.Second, "its start with a push", func() {
			m.open()
			m.pushImage(keptRepo, "3", smallImage(3))
		})
		for i := 1; i <= 3; i++ {
			if got, want := m.nodeGets(keptRepo, fmt.Sprint(i)), smallImage(i).Top.Digest.String(); got != want {
				t.Errorf("the tag %d is %s, want %s", i, got, want)
			}
		}
	})
}

func TestFormerMemberThatRanAloneBringsItsPushesBack(t *testing.T) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		m := f.members[0]
		m.pushImage(keptRepo, "1", smallImage(1))
		asMember := runAlone(m)
		m.pushImage(keptRepo, "2", smallImage(2))
		f.members[1].pushImage(keptRepo, "3", smallImage(3))
		m.plan.flags = asMember
		f.restart(false, m)
		time.Sleep(30 * time.Second)
		for i := 1; i <= 3; i++ {
			f.allGet("after its return", keptRepo, fmt.Sprint(i), smallImage(i))
		}
	})
}
