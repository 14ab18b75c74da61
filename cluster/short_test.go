package cluster

import (
	"os"
	"testing"
)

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
