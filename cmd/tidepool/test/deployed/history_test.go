package deployed

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// TestClusterKeepsAnsweringAsOneServer takes a cluster and a single server through the same random history, in which pushed, imported and
// pinned images stand beside the registries' own. After each event, every member must respond to every read as the single server does.
// Independently of that, a stranger must get nothing secret, and a permitted client every pushed image that has a running keeper.
func TestClusterKeepsAnsweringAsOneServer(t *testing.T) {
	testenv.Slow(t)
	compareHistories(t, tunetest.Seeds(t, 50, 10, 2, 38, 1, 3, 4, 11, 12, 13, 16, 40, 41, 42, 334), events)
}

// TestLastCopiesSurviveAsOnOneServer adds repositories that their registry deletes. Once rescued, their images must stay available.
func TestLastCopiesSurviveAsOnOneServer(t *testing.T) {
	testenv.Slow(t)
	compareHistories(t, tunetest.Seeds(t, 50, 2, 1), slices.Concat(events, lastCopyEvents))
}

func compareHistories(t *testing.T, seeds []uint64, events []event) {
	for i, seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, i == 0)
			t.Parallel()
			single := runHistory(t, seed, events, false)
			cluster := runHistory(t, seed, events, true)
			if t.Failed() {
				return // a history was cut short
			}
			problems := slices.Concat(single.brokenPromises(), cluster.brokenPromises(), cluster.differencesFrom(single))
			if len(problems) > 0 {
				t.Errorf("%d wrong responses with %+v:\n%s\nThe history:\n%s", len(problems), cluster.shape,
					strings.Join(problems[:min(len(problems), 12)], "\n"), strings.Join(cluster.events, "\n"))
			}
		})
	}
}

func runHistory(t *testing.T, seed uint64, events []event, isCluster bool) (h *history) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(seed, 0))
		h = newHistory(t, randomShape(random), random, isCluster)
		h.run(events)
	})
	return h
}

func (h *history) brokenPromises() (problems []string) {
	for _, o := range h.seen {
		isServed := o.status == http.StatusOK
		switch {
		case o.status == otherContent:
			problems = append(problems, fmt.Sprintf("%v, want the content of that name", o))
		case o.isSecret && isServed:
			problems = append(problems, fmt.Sprintf("%v, want it withheld", o))
		case o.isPushed && o.hasKeeper && !isServed:
			problems = append(problems, fmt.Sprintf("%v, want the pushed content", o))
		case o.isRescued && !o.lacksMembers && !isServed:
			problems = append(problems, fmt.Sprintf("%v, want the last copy", o))
		}
	}
	return problems
}

func (h *history) differencesFrom(single *history) (problems []string) {
	var last string
	for i, got := range h.seen {
		want := single.seen[i]
		kind := fmt.Sprint(got.event, got.repo, got.path, got.status)
		if got.status != want.status && !mayDiffer(got, want.status) && kind != last {
			last = kind
			problems = append(problems, fmt.Sprintf("%v, want %d as on one server", got, want.status))
		}
	}
	return problems
}

// mayDiffer has the responses in which a cluster need not agree with a single server, and why. None of them excuses a broken promise.
func mayDiffer(o observation, want int) bool {
	bothFail := o.status != http.StatusOK && want != http.StatusOK
	switch {
	case o.isPushed && !o.hasKeeper:
		return true // Every replica is down.
	case o.lacksMembers && o.status == http.StatusServiceUnavailable && bothFail:
		return true // A missing member may have a push of that name, so the cluster does not call it absent.
	case o.isPublic && !o.isInRepository && o.followsOutage:
		// In an outage, a server gives public bytes that it has stored to any repository of their registry. Members store different ones,
		// and one that has got them from another keeps serving them.
		return true
	case o.lacksMembers && !o.hasRegistry && !o.isPushed && want == http.StatusOK:
		return true // Cached and pinned content may be on the missing members alone.
	case o.isExpiring:
		// The layers of a deleted image stay for push.untagged, and restarts take longer in a cluster. While offline, a cluster announces
		// a deletion as a purge, which removes them at once.
		return true
	case o.wasDeleted && o.lacksMembers && !o.isTag:
		return true // While it cannot ask the keepers, a member serves its copy to the repository for which they last allowed it.
	case o.wasDeleted && bothFail:
		return true // Members remember different refusals for a deleted image, such as the registry's or an age rule's.
	}
	return false
}
