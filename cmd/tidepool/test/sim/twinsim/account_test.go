package twinsim

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// TestAnAccountOnlyAdds plays each history twice, at a registry with public and private repositories. Only the twin has an account there.
// Its clients must get every public image that they get in the reference run, and its anonymous clients must never get a private one.
//
//   - account_history_test.go derives the setup and the events from a seed, and account_incidents_test.go lists what can fail.
//   - account_world_test.go has the registry and the servers, and account_operations_test.go what clients do besides the usual operations.
//   - account_compare_test.go has the promises, and account_allowances_test.go their only exceptions.
func TestAnAccountOnlyAdds(t *testing.T) {
	testenv.Slow(t)
	// A plain go test runs the first two, because a cluster costs more than both. All have found bugs.
	for i, seed := range tunetest.Seeds(t, 200, 9, 2, 1, 6, 7, 8, 10, 12, 13, 16, 17, 21, 27, 29, 34) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, i < 2)
			t.Parallel()
			c := accountComparison{accountHistory: newAccountHistory(seed)}
			synctest.Test(t, func(t *testing.T) { c.reference = c.play(t, false) })
			synctest.Test(t, func(t *testing.T) { c.twin = c.play(t, true) })
			t.Logf("%v\nwithout the account: %v\nwith the account:    %v", c.setup, c.reference.requests, c.twin.requests)
			if violations := c.violations(); len(violations) > 0 {
				t.Errorf("%s\n\n%s\nTo repeat it: TIDEPOOL_LONG=1 TIDEPOOL_SEED=%d-%[3]d go test -run '%s$'",
					strings.Join(violations, "\n"), c, seed, t.Name())
			}
		})
	}
}
