package sim_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cluster/test/sim"
)

var eventRuns = flag.Uint64("event-runs", map[bool]uint64{true: 4, false: 1}[long], "how often each event is simulated with each number of copies")

// runPushes simulates, and fails the test for each wrong answer.
func runPushes(t *testing.T, o sim.PushOptions) (r sim.PushResult) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var err error
		if r, err = sim.RunPushes(t.Context(), o); err != nil {
			t.Error(err)
		}
	})
	if len(r.Faults) > 0 {
		t.Errorf("seed %d:\n%s\n%s", o.Seed, strings.Join(r.Faults, "\n"), r.Log)
	}
	return r
}

// TestPushesByEvent checks the answers while one thing happens to the cluster, and how many requests that costs. With -v it prints a
// row of the table in bench/DETAILS.md for each.
func TestPushesByEvent(t *testing.T) {
	for _, event := range slices.DeleteFunc(sim.PushEvents(), func(name string) bool { return name == "random" }) {
		for _, copies := range copiesFor(event) {
			t.Run(fmt.Sprintf("%s/copies=%d", event, copies), func(t *testing.T) {
				if testing.Short() && (event != "kill" || copies != 2) {
					t.Skip("-short runs only one event")
				}
				if copies != 2 || !slices.Contains(basicEvents, event) {
					testenv.Extended(t)
				}
				t.Parallel()
				var sum sim.PushResult
				for seed := range *eventRuns {
					r := runPushes(t, sim.PushOptions{Seed: seed, Event: event, Copies: copies, Gossip: seed%4 == 3})
					sum.Faults, sum.Requests, sum.Refused = append(sum.Faults, r.Faults...), sum.Requests+r.Requests, sum.Refused+r.Refused
					sum.LastRefusal, sum.Longest = max(sum.LastRefusal, r.LastRefusal), max(sum.Longest, r.Longest)
					checkCost(t, event, copies, r)
				}
				t.Logf("| %s | %d | %d wrong | %d of %d refused | for %.0f s | longest wait %.1f s |", event, copies, len(sum.Faults), sum.Refused,
					sum.Requests, sum.LastRefusal.Seconds(), sum.Longest.Seconds())
			})
		}
	}
}

// TestImportsBeforeGossipNoticesDeaths requests imported images from a member that does not know yet that all their replicas are dead.
func TestImportsBeforeGossipNoticesDeaths(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	runPushes(t, sim.PushOptions{Seed: 3, Event: "import, kill of 4 in 5", Copies: 2, Gossip: true})
	// Gossip has randomness of its own, so each of these seeds reaches the critical state only in some runs.
	for _, seed := range []uint64{3, 5, 12, 17, 42, 118} {
		runPushes(t, sim.PushOptions{Seed: seed, Event: "import, kill of 4 in 5", Copies: 1, Gossip: true})
	}
}

// basicEvents run in a plain go test.
var basicEvents = []string{"join 3 to 4", "kill", "cut off"}

// variantEvents run only in the long tests. Each is a variant of an event that runs in CI.
var variantEvents = []string{
	"crash and rollout, new names", "many tags, join", "many tags, leave", "join 2 to 8", "kill of 2 in 8", "restart of a pair",
	"crash and rollout of a pair", "cut off for 3 s", "join 1 to 2", "two empty disks",
}

// copiesFor returns the replica counts with which an event is simulated. Two is the default.
func copiesFor(event string) []int {
	switch {
	case *eventRuns == 1 && slices.Contains(variantEvents, event):
		return nil
	case event == "full disk", event == "lost at different times": // with one replica, a loss hides pushes
		return []int{2, 3}
	case event == "old snapshot" && *eventRuns > 1: // restoring the only replica undoes later pushes, which the model forbids
		return []int{2, 3}
	case *eventRuns > 1, event == "power cut":
		return []int{1, 2}
	}
	return []int{2}
}

// checkCost checks how many requests were refused, and how long they have waited.
func checkCost(t *testing.T, event string, copies int, r sim.PushResult) {
	t.Helper()
	nobodyMissing := event == "nothing" || event == "leave" || event == "restart" || event == "restart of a pair" ||
		strings.Contains(event, "join") || event == "many tags, leave"
	switch {
	case r.Requests < 100:
		t.Errorf("only %d requests", r.Requests)
	case nobodyMissing && (r.Refused > 0 || r.Longest > 2*time.Second):
		t.Errorf("nobody is missing, and %d requests were refused; one has waited for %v\n%s", r.Refused, r.Longest, r.Log)
	case copies == 2 && (event == "kill" || event == "empty disk") && r.LastRefusal > 20*time.Second:
		t.Errorf("a request was refused after %v\n%s", r.LastRefusal, r.Log)
	case event == "hanging disk": // requests wait until the write counts as hanging; the clients check that limit
	case r.Longest > 5*time.Second, r.Longest > 3*time.Second && copies > 1 && !strings.HasPrefix(event, "cut"):
		// A request that is rejected may try two members first: at a partitioned member, or if its only replica is missing.
		t.Errorf("a request has waited for %v\n%s", r.Longest, r.Log)
	}
}

// TestPushesWithRandomEvents checks the answers while members join, leave, crash, lose their disks, are cut off and have wrong clocks.
func TestPushesWithRandomEvents(t *testing.T) {
	for _, seed := range tunetest.Seeds(t, 200, 0, 1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, seed == 0)
			if testing.Short() {
				t.Skip("-short runs only a single event")
			}
			t.Parallel()
			runPushes(t, sim.PushOptions{Seed: seed, Event: "random", Copies: []int{2, 1, 2, 2, 3}[seed%5], Gossip: seed%12 == 7})
		})
	}
}
