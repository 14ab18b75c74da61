//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0
package sim_test

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cluster/test/sim"
)

var long = os.Getenv("TIDEPOOL_LONG") != ""

// onlyFirstSeedInShort leaves all but the first seed out of the short tests.
func onlyFirstSeedInShort(t *testing.T, seed uint64) {
	t.Helper()
	if testing.Short() && seed > 0 {
		t.Skip("-short runs only the first seed")
	}
}

func TestMain(m *testing.M) {
	flag.Parse()
	before := descriptors()
	code := m.Run()
	if after := descriptors(); code == 0 && after > before {
		fmt.Printf("%d descriptors are left open\n", after-before)
		code = 1
	}
	os.Exit(code)
}

// descriptors are the files that are open now.
func descriptors() int {
	open, _ := os.ReadDir("/proc/self/fd") // where there is none, none is counted
	return len(open)
}

// TestSeeds simulates an hour for each seed. In one of sixteen the members find each other by gossip; in the others,
// which takes a third of the time, they are told of each other. What failed is run again by
//
//	go run ./bench/sim -seed N -runs 100
func TestSeeds(t *testing.T) {
	for _, seed := range tunetest.Seeds(t, 200, 0, 1, 347, 411, 631, 725) { // the last four found bugs
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onlyFirstSeedInShort(t, seed)
			if seed > 0 {
				testenv.Extended(t)
			}
			t.Parallel()
			var r sim.Result
			began := time.Now()
			defer func() {
				if len(r.Faults) > 0 {
					t.Log("\n" + r.Log)
				}
				t.Logf("%v: %s", time.Since(began).Round(time.Millisecond), r)
			}()
			synctest.Test(t, func(t *testing.T) {
				var err error
				if r, err = sim.Run(t.Context(), sim.Options{Seed: seed, Gossip: seed%16 == 7}); err != nil {
					t.Error(err)
				}
				for _, f := range r.Faults {
					t.Error(f)
				}
			})
		})
	}
}
