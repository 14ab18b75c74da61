//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

package scenario

import (
	"time"

	_ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// defaultTiming waits long for members, which share a host that may be busy. It also makes the checks of an idle server rare: many tests
// let weeks pass in virtual time, and would spend most of their CPU time in them.
var defaultTiming = shared.Timing{MemberTimeout: time.Minute, StartTimeout: time.Minute, MinTimeout: time.Minute, StateEvery: time.Hour}
