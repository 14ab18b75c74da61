package scenario

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// hasProblems checks the kinds of a server's problems, and returns the problems.
func (w *pool) hasProblems(when string, want ...health.Kind) []health.Problem {
	w.t.Helper()
	problems := docOf[struct{ Problems []health.Problem }](w.t, w, "/api/v1/status").Problems
	problems = slices.DeleteFunc(problems, func(p health.Problem) bool { return p.Kind == string(health.OfflineMode) }) // every fleet has it
	if !slices.EqualFunc(problems, want, func(p health.Problem, kind health.Kind) bool { return p.Kind == string(kind) }) {
		w.t.Fatalf("%s: the problems are %+v, want %v", when, problems, want)
	}
	return problems
}

// kill stops members as a power failure does: the others hear nothing more of them.
func (f *fleet) kill(members ...*pool) {
	gossipAddress := func(w *pool) netip.Addr { return netip.MustParseAddrPort(w.plan.flags["cluster-bind"][0]).Addr() }
	var all []netip.Addr
	for _, w := range f.members {
		all = append(all, gossipAddress(w))
	}
	for _, w := range members {
		f.stopWithoutHandover(w)
		f.gossip.Cut([]netip.Addr{gossipAddress(w)}, all, false)
	}
	var stopping sync.WaitGroup
	for _, w := range members {
		stopping.Go(w.close)
	}
	stopping.Wait()
}

const (
	keptRepo      = apps + "/app"
	afterPatience = 11 * time.Minute // missing members count as lost by then
)

// pushKept pushes an image, and returns the two members that keep it, and the others.
func (f *fleet) pushKept(image *origintest.Image) (keepers, others []*pool) {
	f.members[0].pushImage(keptRepo, "1", image)
	f.settle()
	names := f.members[0].cluster.Claims.Order(content.Ref{Registry: apps, Repo: "app", Kind: content.KindManifest})[:2]
	for _, w := range f.members {
		if slices.Contains(names, w.cluster.Self()) {
			keepers = append(keepers, w)
		} else {
			others = append(others, w)
		}
	}
	return keepers, others
}

func (w *pool) wantKept(want string) {
	w.t.Helper()
	if got := w.nodeGets(keptRepo, "1"); got != want {
		w.t.Fatalf("a node gets %s, want %s", got, want)
	}
}

// wantCritical checks that some members report exactly the lost ones, and what to do about them.
func wantCritical(when string, at []*pool, lost ...*pool) {
	var names []string
	for _, w := range lost {
		names = append(names, w.cluster.Self())
	}
	for _, w := range at {
		w.t.Helper()
		p := w.hasProblems(when, health.MemberLost)[0]
		if !slices.Equal(p.Subjects, names) || !advisesRestartOrBackup(p) {
			w.t.Fatalf("%s: the problem is %+v, want a restart of %v or else a backup", when, p, names)
		}
	}
}

func advisesRestartOrBackup(p health.Problem) bool {
	return strings.Contains(p.Remedy, "restart") && strings.Contains(p.Remedy, "backup")
}

func TestMembersThatWereLostWithAllReplicasStayCritical(t *testing.T) {
	fleetTest(t, 5, fleetSetup{}, func(t *testing.T, f *fleet) {
		keepers, others := f.pushKept(smallImage(1))
		w := others[0]
		f.kill(keepers...)
		time.Sleep(afterPatience)
		wantCritical("after the wait", others, keepers...)

		w.wantKept("404")
		wantCritical("after a pull", others, keepers...)
		w.pushImage(keptRepo, "2", smallImage(2))
		wantCritical("after a push", others, keepers...)
		f.restart(false, others...)
		f.settle()
		wantCritical("after a restart", others, keepers...)
		f.restart(true, w)
		f.settle()
		wantCritical("after a replacement", others, keepers...)

		w.command("lost", `{"member":%q}`, keepers[0].cluster.Self())
		wantCritical("after one was declared lost", others, keepers[1])
		w.command("lost", `{"member":%q}`, keepers[1].cluster.Self())
		for _, w := range others {
			w.hasProblems("after both were declared lost")
		}
	})
}

func TestLostMembersAreCriticalUntilOneReturnsWithItsDisk(t *testing.T) {
	testenv.Extended(t)
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		image := smallImage(1)
		keepers, others := f.pushKept(image)
		f.kill(keepers...)
		f.gossip.Heal()
		f.restart(true, keepers[0])
		time.Sleep(afterPatience)
		others[0].wantKept("404")
		wantCritical("after one has returned with an empty disk", others, keepers...)

		f.restart(false, keepers[1])
		f.settle()
		others[0].wantKept(image.Top.Digest.String())
		others[0].hasProblems("after the other has returned with its disk")
	})
}

func TestLostMembersAreHarmlessWhileAReplicaRemains(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for name, lose := range map[string]func(f *fleet, keepers, others []*pool){
		"one at a time": func(f *fleet, keepers, _ []*pool) {
			f.kill(keepers[0])
			time.Sleep(30 * time.Second)
			f.kill(keepers[1])
		},
		"together, with nothing in common": func(f *fleet, keepers, others []*pool) { f.kill(keepers[0], others[1]) },
	} {
		bubble(t, name, func(t *testing.T) {
			f := startFleet(t, origintest.New(), 5, fleetSetup{})
			image := smallImage(1)
			keepers, others := f.pushKept(image)
			lose(f, keepers, others)
			time.Sleep(afterPatience)
			others[0].wantKept(image.Top.Digest.String())
			others[0].hasProblems("after the wait", health.MemberGone)
		})
	}
}

// slowConn receives 16 KiB per second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(n) * time.Second / (16 << 10))
	return n, err
}

func TestMemberThatDiesBeforeTheRepairEndsIsCritical(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	timing := defaultTiming
	timing.StateEvery = 0 // The search for missing files has to run as often as in production.
	for name, hinder := range map[string]func(w *pool){
		"a slow link": func(w *pool) {
			w.plan.environment.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := w.plan.net.DialContext(ctx, network, addr)
				if err != nil {
					return nil, err
				}
				return slowConn{conn}, nil
			}
		},
		"a small disk": func(w *pool) { w.plan.flags["disk"] = []string{"2MiB"} },
	} {
		bubble(t, name, func(t *testing.T) {
			f := startFleet(t, origintest.New(), 3, fleetSetup{timing: timing})
			image := origintest.Build(origintest.Spec{Layers: []origintest.Layer{{Size: 8 << 20, Form: origintest.Raw}}})
			keepers, others := f.pushKept(image)
			w := others[0]
			hinder(w)
			f.restart(false, w)
			f.settle()
			f.kill(keepers[0])
			time.Sleep(3 * time.Minute)
			f.kill(keepers[1])
			time.Sleep(afterPatience)
			problems := docOf[struct{ Problems []health.Problem }](t, w, "/api/v1/status").Problems
			if p := problems[0]; p.Level != health.Critical || !advisesRestartOrBackup(p) {
				t.Errorf("the problems are %+v, want a critical one that advises a restart or else a backup", problems)
			}
			if w.nodeGets(keptRepo, "1") == image.Top.Digest.String() {
				t.Error("the repair has finished, want a lost image")
			}
		})
	}
}

func TestDeletedTagIsAProblemWhileSeveralRuntimesAreDenied(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprint(members), func(t *testing.T) {
			hub := origintest.New()
			f := startFleet(t, hub, members, fleetSetup{})
			w := f.members[0]
			image := hub.PutImage(repo, "1", origintest.Spec{})
			w.runs("1", image)
			deleteUpstream(hub, repo, "1", image)
			time.Sleep(time.Minute)
			deny := func(node int, agent string) {
				f.members[node%members].head(manifestPath("1"), "User-Agent", agent, "Tidepool-Node", fmt.Sprint("node-", node)).is(t, http.StatusNotFound)
				time.Sleep(15 * time.Second)
			}
			for node := range 3 {
				deny(0, agentContainerd)
				deny(node, agentRenovate)
			}
			w.hasProblems("after one runtime and some bots were denied")

			deny(1, agentContainerd)
			for _, member := range f.members {
				if p := member.hasProblems("after a second runtime was denied", health.LastCopy)[0]; p.Level != health.Warning {
					t.Errorf("the level is %s, want a warning", p.Level)
				}
			}
			if members == 1 {
				time.Sleep(15 * time.Minute)
				w.hasProblems("after the runtimes have given up")
			}
		})
	}
}
