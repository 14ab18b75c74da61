//go:build !linux

package testenv

import (
	"os/exec"
	"testing"
)

// Apart does nothing: only Linux has it.
func Apart(*exec.Cmd) {}

// InNetwork skips t: only Linux makes a network of its own for a test.
func InNetwork(t *testing.T, _ ...string) bool {
	t.Skip("needs a network of its own")
	return false
}
