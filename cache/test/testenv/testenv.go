// Package testenv gives tests what they need of the machine: programs and networks of their own.
package testenv

import (
	"flag"
	"os"
	"os/exec"
	"runtime"
	"testing"
)

// required is set by .ci/run, which asks for all tests.
var required = os.Getenv("TIDEPOOL_E2E") == "required"

// Lacks skips t because this machine lacks something, or fails it where TIDEPOOL_E2E=required asks for all tests.
func Lacks(t *testing.T, format string, args ...any) {
	t.Helper()
	if required {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// Long is set by .ci/run long. Tests that try one thing many times then do so as often as is useful.
var Long = os.Getenv("TIDEPOOL_LONG") != ""

// NeedsLong skips t, which takes long, unless Long is set.
func NeedsLong(t *testing.T) {
	t.Helper()
	if !Long {
		t.Skip("takes long: TIDEPOOL_LONG=1 runs it, as .ci/run long does")
	}
}

// Extended skips t in a plain go test. It is for an expensive test of a feature that other tests cover there. CI runs it on every change.
func Extended(t *testing.T) {
	t.Helper()
	if !required && !Long && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("extended test: select it with -run, or set TIDEPOOL_E2E=required as .ci/run does")
	}
}

// ExtendedUnless makes t an extended test unless it belongs to the sample of a table that always runs.
func ExtendedUnless(t *testing.T, isInSample bool) {
	t.Helper()
	if !isInSample {
		Extended(t)
	}
}

// Slow skips t under -short. It is for tests that take well over a tenth of a second.
func Slow(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
}

// Arrange runs a program that changes something of the network that the test is in.
func Arrange(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

// Allocated returns how many bytes f allocates. Other goroutines count too, so the test must not be parallel.
func Allocated(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}
