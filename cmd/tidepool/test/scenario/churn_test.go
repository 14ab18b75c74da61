package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// workload is a fleet whose members are the pods of a headless Service.
type workload struct {
	*fleet
	pushed []string // repositories, each with one tag

	mu   sync.Mutex
	pods map[netip.Addr]bool
}

// forgettingTime is enough for gossip to notice a death, and for two lookups of the Service.
const forgettingTime = 100 * time.Second

func startWorkload(t *testing.T, pods int) *workload {
	w := &workload{pods: map[netip.Addr]bool{}}
	for n := range pods {
		w.pods[podAddress(n)] = true
	}
	w.fleet = startFleet(t, origintest.New(), pods, fleetSetup{service: w.lookup})
	return w
}

func podAddress(n int) netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 1, byte(n + 1)}) }

func (w *workload) lookup(context.Context, string) ([]netip.Addr, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.pods)), nil
}

func (w *workload) running() []*pool {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *pool) bool { return m.down })
}

func (w *workload) addressOf(m *pool) netip.Addr { return podAddress(slices.Index(w.members, m)) }

func (w *workload) addNode() {
	m := w.add()
	w.mu.Lock()
	w.pods[w.addressOf(m)] = true
	w.mu.Unlock()
	w.awaitReady(m)
}

// powerOff ends members without a word to the others. The Service still lists them.
func (w *workload) powerOff(members ...*pool) {
	var all []netip.Addr
	for n := range 254 {
		all = append(all, podAddress(n))
	}
	var stopping sync.WaitGroup
	for _, m := range members {
		w.stopWithoutHandover(m)
		w.gossip.Cut([]netip.Addr{w.addressOf(m)}, all, false)
	}
	for _, m := range members {
		stopping.Go(m.close)
	}
	stopping.Wait()
}

func (w *workload) deletePods(members ...*pool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range members {
		delete(w.pods, w.addressOf(m))
	}
}

func (w *workload) push(at *pool) {
	name := fmt.Sprint("app", len(w.pushed))
	at.pushImage(apps+"/"+name, "1", smallImage(len(w.pushed)))
	w.pushed = append(w.pushed, name)
}

// backUp returns the members whose absence fails a backup. One that succeeds must have every pushed image.
func (w *workload) backUp(at *pool) (silent []string) {
	w.t.Helper()
	catalog := docOf[backup.Catalog](w.t, at, backup.CatalogPath)
	for _, name := range w.pushed {
		if len(catalog.Silent) == 0 && !slices.ContainsFunc(catalog.Manifests, func(m backup.Manifest) bool { return m.Repository == name }) {
			w.t.Errorf("a backup at %s succeeds without %s", at.cluster.Name, name)
		}
	}
	return catalog.Silent
}

// wantSuccess checks that a backup, a report and a recall miss no member.
func (w *workload) wantSuccess(when string, at *pool) {
	w.t.Helper()
	var recalled recalls.Recalled
	answer := at.command("recall", `{"images":["%s/app0@%s"],"because":"a test"}`, apps, content.Sum([]byte(when)))
	if err := json.Unmarshal([]byte(answer), &recalled); err != nil {
		w.t.Fatal(err)
	}
	for command, silent := range map[string][]string{
		"a backup": w.backUp(at),
		"a report": docOf[reports.Report](w.t, at, "/api/v1/report").Silent,
		"a recall": recalled.Silent,
	} {
		if len(silent) > 0 {
			w.t.Fatalf("%s, %s at %s misses %q", when, command, at.cluster.Name, silent)
		}
	}
}

// TestAutoscalerNeedsNoOperator replaces nodes while clients push. Two of three nodes vanish without stopping their members.
func TestAutoscalerNeedsNoOperator(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	duration, pause := 5*time.Minute, time.Second
	if testenv.Long {
		duration, pause = 24*time.Hour, 25*time.Minute
	}
	bubble(t, "", func(t *testing.T) {
		w, random := startWorkload(t, 3), rand.New(rand.NewPCG(1, 1))
		anyMember := func() *pool { return w.running()[random.IntN(len(w.running()))] }
		for began, step := time.Now(), 0; time.Since(began) < duration; step++ {
			w.push(anyMember())
			w.addNode()
			leaver := anyMember()
			if step%3 == 1 {
				leaver.close()
			} else {
				w.powerOff(leaver)
			}
			w.deletePods(leaver)
			time.Sleep(forgettingTime)
			w.wantSuccess(fmt.Sprint("after step ", step), anyMember())
			time.Sleep(time.Duration(random.Int64N(int64(pause))))
		}
		time.Sleep(10 * time.Minute) // pushed images wait that long for a pod that may return with its volume
		for _, m := range w.running() {
			w.wantSuccess("in the end", m)
			isIntended := func(p health.Problem) bool { return p.Kind == "offline" || p.Kind == "recall" }
			if problems := slices.DeleteFunc(m.status(t).Problems, isIntended); len(problems) > 0 {
				t.Errorf("%s reports %+v, want no problem", m.cluster.Name, problems)
			}
			w.wantPushed("in the end", m)
		}
		t.Logf("%d nodes were replaced", len(w.pushed))
	})
}

func TestBackupFailsWhileAPodIsOnlyUnreachable(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := startWorkload(t, 3)
		w.push(w.members[0])
		w.powerOff(w.members[2])
		time.Sleep(2 * forgettingTime)
		if silent := w.backUp(w.members[0]); !slices.Equal(silent, []string{"m2"}) {
			t.Errorf("a backup misses %q, want m2, whose pod still exists", silent)
		}
		w.deletePods(w.members[2])
		time.Sleep(forgettingTime)
		w.wantSuccess("after its deletion", w.members[0])
	})
}

// TestBackupFailsAfterAllKeepersWereDeleted checks that this lasts until an operator gives them up, even if no member has seen them go.
func TestBackupFailsAfterAllKeepersWereDeleted(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := startWorkload(t, 5)
		w.push(w.members[0])
		w.settle()
		keepers := slices.DeleteFunc(w.running(), func(m *pool) bool { return len(m.host.Store.Repositories(apps)) == 0 })
		var names []string
		for _, m := range keepers {
			names = append(names, m.cluster.Name)
		}
		wantFailure := func(when string) {
			t.Helper()
			for _, m := range w.running() {
				if silent := w.backUp(m); !slices.Equal(silent, names) {
					t.Errorf("%s, a backup at %s misses %q, want %q", when, m.cluster.Name, silent, names)
				}
			}
		}
		w.powerOff(keepers...)
		w.deletePods(keepers...)
		time.Sleep(forgettingTime)
		wantFailure("while pushes wait for them")
		time.Sleep(10 * time.Minute)
		wantFailure("once they are lost")
		w.restart(false, w.running()...)
		w.addNode()
		time.Sleep(time.Minute)
		wantFailure("after a restart and a join")

		for _, name := range names {
			w.running()[0].command("lost", `{"member":%q}`, name)
		}
		w.pushed = nil
		time.Sleep(time.Second)
		for _, m := range w.running() {
			w.wantSuccess("after they were given up", m)
		}
	})
}
