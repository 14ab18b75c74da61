package e2e

import (
	"os"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	_ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// The long tests run on a real disk, as a server does, and some of their files would not fit into memory.
func init() {
	if testenv.Long && os.Getenv("TMPDIR") == "/dev/shm" {
		os.Unsetenv("TMPDIR")
	}
}
