package membership_test

import "testing"

// skipInShort leaves a slow test out of go test -short.
func skipInShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
}
