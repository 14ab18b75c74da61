package command

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// A result that could not be written is a failure: a script would take the silence for one.
func TestResultsThatCannotBeWritten(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	for _, line := range []string{"version", "version --output json", "config check", "config show", "config show --output json",
		"config example", "config schema", "setup docker", "man", "cert a.corp", "cert a.corp --output json"} {
		root := rootCmd()
		root.SetArgs(strings.Fields(line))
		root.SetOut(testenv.FullWriter{})
		root.SetErr(io.Discard)
		if err := root.ExecuteContext(t.Context()); !errors.Is(err, testenv.ErrFull) {
			t.Errorf("%s: %v", line, err)
		}
	}
}
