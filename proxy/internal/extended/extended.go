// Package extended marks the tests that a plain go test skips: further seeds, matrix cells and expensive scenarios of features that other
// tests cover. They run in CI on every change, in the long tests, and when -run selects them.
//
// Each top-level directory has its own copy, because a shared package would become part of the released API.
package extended

import (
	"flag"
	"os"
	"testing"
)

// Only skips t unless the extended tests are running.
func Only(t *testing.T) {
	t.Helper()
	isSelected := flag.Lookup("test.run").Value.String() != ""
	if !isSelected && os.Getenv("TIDEPOOL_E2E") != "required" && os.Getenv("TIDEPOOL_LONG") == "" {
		t.Skip("extended test: select it with -run, or set TIDEPOOL_E2E=required as .ci/run does")
	}
}
