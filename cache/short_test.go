package cache

import (
	"os"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// longTests is set by .ci/run long. Tests then try every cell of their matrix.
var longTests = os.Getenv("TIDEPOOL_LONG") != ""

// raceOnlyInShort leaves a moderately slow test out of go test -short, except in CI, where the race detector runs the short tests.
func raceOnlyInShort(t *testing.T) {
	t.Helper()
	if os.Getenv("TIDEPOOL_E2E") != "required" {
		testenv.Slow(t)
	}
}
