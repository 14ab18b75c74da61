// Package tunetest tunes a test binary for its host. Packages whose tests store images import it for its side effects:
//
//   - The store works on a nearly full disk, as long as a few gigabytes are available.
//   - The cache hashes credentials at minimal cost.
//   - The garbage collector runs less often, unless GOGC is set. Tests start thousands of short-lived servers.
//   - More parallel tests run at once than a small host has CPUs, because many of them wait for timers or other processes.
//     The flag -parallel overrides that.
package tunetest

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/internal/testmode"
)

const (
	gcPercent        = 400
	minParallelTests = 8
)

func init() {
	if !testing.Testing() {
		return
	}
	testmode.SmallDisk, testmode.CheapHashes = "yes", true
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	testing.Init() // registers the flags; the command line is parsed later
	_ = flag.Set("test.parallel", strconv.Itoa(max(minParallelTests, runtime.GOMAXPROCS(0))))
}

// BeforeSecretRead has each read of a secret file call wait first. That lets a file hang in virtual time, which stands still during a real
// system call. Call it in TestMain.
func BeforeSecretRead(wait func(name string)) { testmode.BeforeSecretRead = wait }
