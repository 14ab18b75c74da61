package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
)

// toleratesFullDisk lets the binary store images on a host whose disk is nearly full.
const toleratesFullDisk = "-X github.com/tidepool-oci/tidepool/cache/internal/testmode.SmallDisk=yes"

// builtVar passes the built binary on to the tests that run in child processes, each of which would otherwise run go build again.
const builtVar = "E2E_BUILT_BINARY"

// program returns the tidepool under test: the one that $TIDEPOOL_BINARY names, as in CI, or one that it builds once.
//
// It builds with the compiler's default settings, so it only has to link the packages that go test has just compiled. A static
// build like programtest.Binary shares nothing with them in the build cache, and takes minutes after a change to a core package.
var program = sync.OnceValues(func() (string, error) {
	if file := cmp.Or(os.Getenv("TIDEPOOL_BINARY"), os.Getenv(builtVar)); file != "" {
		return file, nil
	}
	file, err := filepath.Abs(filepath.Join("..", "..", "..", "dist", "tidepool-e2e"))
	if err != nil {
		return "", err
	}
	if out, err := exec.Command("go", "build", "-ldflags", "-s -w "+toleratesFullDisk, "-o", file, "..").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build tidepool: %w: %s", err, out)
	}
	return file, os.Setenv(builtVar, file)
})
