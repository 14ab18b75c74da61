//go:debug tlsmlkem=0

package scenario

import (
	"testing"
	"time"

	_ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// idlePolling replaces the ten seconds between the checks of an idle server. Many tests let weeks pass in virtual time, and would
// spend most of their CPU time in these checks.
const idlePolling = time.Hour

func TestMain(m *testing.M) {
	feature.StateEvery = idlePolling
	m.Run()
}
