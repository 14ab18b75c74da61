package cluster

import (
	"os"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// raceOnlyInShort leaves a moderately slow test out of go test -short, except in CI, where the race detector runs the short tests.
func raceOnlyInShort(t *testing.T) {
	t.Helper()
	if os.Getenv("TIDEPOOL_E2E") != "required" {
		testenv.Slow(t)
	}
}
