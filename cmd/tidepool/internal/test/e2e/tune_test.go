package e2e

import (
	"os"

	_ "github.com/tidepool-oci/tidepool/cache/tunetest"
	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"
)

// The long tests run on a real disk, as a server does, and some of their files would not fit into memory.
func init() {
	if testenv.Long && os.Getenv("TMPDIR") == "/dev/shm" {
		os.Unsetenv("TMPDIR")
	}
}
