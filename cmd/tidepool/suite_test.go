package main

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// hostEnv is the environment for the go command, which needs the user's real caches.
var hostEnv = os.Environ()

// The scripts run this test's own binary as tidepool.
func TestMain(m *testing.M) {
	testscript.Main(withOwnHome{m}, map[string]func(){"tidepool": main})
}

// withOwnHome runs the tests with a temporary home directory, where export and import keep their history. Setting it once lets their tests
// run in parallel.
type withOwnHome struct{ *testing.M }

func (m withOwnHome) Run() int {
	home, err := os.MkdirTemp("", "home")
	if err == nil {
		defer os.RemoveAll(home)
		err = errors.Join(os.Setenv("HOME", home), os.Unsetenv("XDG_CACHE_HOME"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "cannot create a home directory for the tests:", err)
		return 1
	}
	return m.M.Run()
}
