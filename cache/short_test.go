package cache

import (
	"os"
	"testing"
)

// longTests is set by .ci/run long. Tests then try every cell of their matrix.
var longTests = os.Getenv("TIDEPOOL_LONG") != ""

// skipInShort leaves a slow test out of go test -short.
func skipInShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
}

// raceOnlyInShort leaves a moderately slow test out of go test -short, except in CI, where the race detector runs the short tests.
func raceOnlyInShort(t *testing.T) {
	t.Helper()
	if os.Getenv("TIDEPOOL_E2E") != "required" {
		skipInShort(t)
	}
}
