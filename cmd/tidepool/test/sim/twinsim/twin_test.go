//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

// Package twinsim checks that a dependency that hangs is no worse than one that is down. It runs each random history twice, with complete
// servers in virtual time. In the reference run, one component fails promptly, for example with 503. In its twin, that component hangs.
//
//   - history_test.go derives the setup, the fault and the steps from a seed.
//   - faults_test.go lists the components that can fail, and how they hang. local_test.go adds the disk, the bucket and the secret files.
//   - run_test.go plays a history, and observe_test.go watches health and load meanwhile.
//   - compare_test.go has the promises, and allowances_test.go their only exceptions.
//   - slow_side_test.go checks the opposite mistake: a dependency that is only slow must give what a healthy one gives.
//   - account_test.go compares other twins: servers with and without an account at Docker Hub or GHCR.
package twinsim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

func TestMain(m *testing.M) {
	tunetest.BeforeSecretRead(awaitSecrets)
	m.Run()
}

var (
	// quickSeeds have each deployment, each component and each kind of hang. A plain go test runs only the first.
	quickSeeds = []uint64{0, 5, 10, 12, 19, 36}

	seedsThatFoundBugs = []uint64{27, 42, 48, 73, 82, 105, 122, 234}

	quickLocalSeeds = []uint64{0, 5, 11, 20}

	localSeedsThatFoundBugs = []uint64{2, 50, 75, 170, 192}
)

func TestAHangIsNoWorseThanAnOutage(t *testing.T) {
	compareTwins(t, components, quickSeeds, seedsThatFoundBugs)
}

func TestALocalHangIsNoWorseThanAFailure(t *testing.T) {
	compareTwins(t, localComponents, quickLocalSeeds, localSeedsThatFoundBugs)
}

func compareTwins(t *testing.T, failing []*component, quickSeeds, otherSeeds []uint64) {
	seeds := tunetest.Seeds(t, 200, slices.Concat(quickSeeds, otherSeeds)...)
	if testing.Short() {
		seeds = seeds[:1]
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			if seed != quickSeeds[0] {
				testenv.Extended(t)
			}
			t.Parallel()
			h := newHistory(seed, failing)
			c := comparison{history: h}
			synctest.Test(t, func(t *testing.T) { c.reference = run(t, h, failsPromptly) })
			synctest.Test(t, func(t *testing.T) { c.twin = run(t, h, h.fault.hang) })
			if violations := c.violations(); len(violations) > 0 {
				t.Errorf("%s\n\n%s\nTo repeat it: TIDEPOOL_LONG=1 TIDEPOOL_SEED=%d-%[3]d go test -run '%s$'",
					strings.Join(violations, "\n"), c, seed, t.Name())
			}
		})
	}
}
