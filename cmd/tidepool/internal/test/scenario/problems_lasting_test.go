package scenario

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/health"
	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"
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
	for _, w := range members {
		w.close()
	}
}

func TestMembersThatWereLostTogetherStayCritical(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for pause, want := range map[time.Duration]health.Kind{0: health.MemberLost, 2 * time.Minute: health.MemberGone} {
		bubble(t, fmt.Sprint(pause), func(t *testing.T) {
			f := startFleet(t, origintest.New(), 5, fleetSetup{})
			w := f.members[0]
			for i := range 10 {
				w.pushImage(fmt.Sprint(apps, "/app", i), "1", smallImage(i))
			}
			f.kill(f.members[3])
			time.Sleep(pause)
			f.kill(f.members[4])
			time.Sleep(11 * time.Minute)
			problems := w.hasProblems("after the wait", want)
			if want == health.MemberGone {
				return
			}
			if remedy := problems[0].Remedy; !strings.Contains(remedy, "restart") || !strings.Contains(remedy, "backup") {
				t.Errorf("the remedy is %q, want a restart or else a backup", remedy)
			}
			for _, name := range problems[0].Subjects {
				w.order(http.MethodPost, "/api/v1/lost", fmt.Sprintf(`{"member":%q}`, name)).is(t, http.StatusOK)
			}
			w.hasProblems("after ring --lost")
		})
	}
}

func TestDeletedTagIsAProblemWhileSeveralRuntimesAreDenied(t *testing.T) {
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
