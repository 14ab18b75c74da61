package scenario

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// growthTest has a single server with a pushed and a recalled image. Members that are added to its fleet list its host under --join.
func growthTest(t *testing.T, test func(t *testing.T, f *fleet, original *pool)) {
	fleetTest(t, 1, fleetSetup{}, func(t *testing.T, f *fleet) {
		original := f.members[0]
		f.hub.Put(repo, "1", smallImage(1))
		original.pulls("1", smallImage(1))
		original.command("recall", `{"images":["app@%s"],"because":"GHSA-1"}`, smallImage(1).Top.Digest)
		original.pushImage(keptRepo, "1", smallImage(2))
		f.gossip = clustertest.New(1)
		test(t, f, original)
	})
}

func TestNewMembersWaitForARunningOriginal(t *testing.T) {
	growthTest(t, func(t *testing.T, f *fleet, original *pool) {
		added := []*pool{f.add(), f.add()}
		recalled := digestPath(smallImage(1).Top.Digest)
		for _, pause := range []time.Duration{0, afterPatience} {
			time.Sleep(pause)
			for _, w := range added {
				for _, a := range []answered{w.get(recalled), w.get("/v2/" + keptRepo + "/manifests/1"), w.admin("/readyz")} {
					a.is(t, http.StatusServiceUnavailable)
					wantTexts(t, string(a.body), "127.0.1.1:5000")
				}
			}
		}
		original.close()
		time.Sleep(time.Minute)
		added[0].get(recalled).is(t, http.StatusServiceUnavailable)

		for name, values := range added[0].plan.flags {
			original.plan.flags[name] = strings.Fields(strings.NewReplacer("127.0.1.2", "127.0.1.1", "m1", "m0").Replace(strings.Join(values, " ")))
		}
		original.plan.flags["join"] = added[0].plan.flags["join"]
		f.connect(&original.plan)
		original.open()
		f.awaitReady(f.members...)
		for _, w := range f.members {
			w.isRecalled(t, recalled)
		}
		f.allGet("after the original has joined", keptRepo, "1", smallImage(2))
	})
}

func TestNewMembersStopWaitingForAnOriginalThatIsGone(t *testing.T) {
	growthTest(t, func(t *testing.T, f *fleet, original *pool) {
		w := f.add()
		w.get("/v2/").is(t, http.StatusServiceUnavailable)
		original.close()
		time.Sleep(2*time.Minute + 10*time.Second)
		w.admin("/readyz").is(t, http.StatusOK)
	})
}

func TestMemberWithContentWaitsForNoOutsider(t *testing.T) {
	growthTest(t, func(t *testing.T, f *fleet, original *pool) {
		f.hub.Put(repo, "2", smallImage(3))
		original.close()
		survivor := f.add()
		f.awaitReady(survivor)
		survivor.pulls("2", smallImage(3))
		survivor.close()
		original.open()
		f.connect(&survivor.plan)
		survivor.open()
		survivor.pulls("2", smallImage(3))
	})
}

// As in a StatefulSet or a DaemonSet, the other hosts under --join are not there yet, or run something else.
func TestFirstMemberStartsAsQuicklyWhateverElseIsUnderJoin(t *testing.T) {
	const learnAlone = 3 * time.Second
	for name, arrange := range map[string]func(*testing.T, *fleet, *plan){
		"nothing": func(*testing.T, *fleet, *plan) {},
		"another registry": func(t *testing.T, f *fleet, _ *plan) {
			origintest.ServeIn(t, f.network, "127.0.1.2:5000", origintest.New())
		},
		"a host that drops packets": func(_ *testing.T, f *fleet, p *plan) {
			p.environment.Dial = func(ctx context.Context, kind, addr string) (net.Conn, error) {
				if addr == "127.0.1.2:5000" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return f.network.DialContext(ctx, kind, addr)
			}
		},
		"itself": func(_ *testing.T, f *fleet, p *plan) {
			p.environment.Dial = func(ctx context.Context, kind, addr string) (net.Conn, error) {
				return f.network.DialContext(ctx, kind, strings.Replace(addr, "127.0.1.2:", "127.0.1.1:", 1))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fleetTest(t, 0, fleetSetup{}, func(t *testing.T, f *fleet) {
				f.gossip = clustertest.New(1)
				f.hub.Put(repo, "1", smallImage(1))
				w := f.add()
				w.close()
				w.plan.dir = t.TempDir()
				arrange(t, f, &w.plan)
				f.connect(&w.plan)
				began := time.Now()
				w.open()
				w.get("/v2/").is(t, http.StatusOK)
				if waited := time.Since(began); waited > learnAlone+50*time.Millisecond {
					t.Errorf("the first client was served after %v", waited)
				}
				w.pulls("1", smallImage(1))
				time.Sleep(time.Until(began.Add(learnAlone + 100*time.Millisecond)))
				if a := w.admin("/readyz"); strings.Contains(string(a.body), "rollbacks") || strings.Contains(string(a.body), "not a member") {
					t.Errorf("it still waits: %s", a.body)
				}
			})
		})
	}
}

func TestNewClusterTakesPushesOnceEveryAddressHasResponded(t *testing.T) {
	for name, finish := range map[string]func(*fleet){
		"the third starts": func(f *fleet) { f.awaitReady(f.add()) },
		"it never does":    func(*fleet) { time.Sleep(afterPatience) },
	} {
		t.Run(name, func(t *testing.T) {
			fleetTest(t, 0, fleetSetup{}, func(t *testing.T, f *fleet) {
				f.gossip = clustertest.New(1)
				f.hub.Put(repo, "1", smallImage(1))
				began := time.Now()
				w := f.add()
				f.awaitReady(w, f.add())
				if took := time.Since(began); took > 15*time.Second {
					t.Errorf("two new members took %v to become ready", took)
				}
				w.pulls("1", smallImage(1))
				time.Sleep(time.Minute)
				w.get("/v2/"+keptRepo+"/manifests/1").is(t, http.StatusServiceUnavailable)
				finish(f)
				time.Sleep(5 * time.Second)
				w.get("/v2/"+keptRepo+"/manifests/1").is(t, http.StatusNotFound)
				w.pushImage(keptRepo, "1", smallImage(2))
			})
		})
	}
}
