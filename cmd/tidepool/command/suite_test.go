package command

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// repoRoot is the top of the repository, relative to this package.
const repoRoot = "../../../"

// The scripts run this test's own binary as tidepool.
func TestMain(m *testing.M) {
	testscript.Main(suite{m}, map[string]func(){"tidepool": func() { Main("") }})
}

// suite prepares the process for the tests, but not for the scripts' commands. It creates a temporary home directory, where export and
// import keep their history; setting that once lets their tests run in parallel.
type suite struct{ *testing.M }

func (m suite) Run() int {
	home, err := os.MkdirTemp("", "home")
	if err == nil {
		defer os.RemoveAll(home)
		err = errors.Join(os.Setenv("HOME", home), os.Unsetenv("XDG_CACHE_HOME"), os.Unsetenv("XDG_DATA_HOME"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "cannot create a home directory for the tests:", err)
		return 1
	}
	// tidepool debug allows five seconds for a server's heap profile. Here that would cover all earlier tests, and take seconds on a busy host.
	if flag.Parse(); flag.Lookup("test.memprofile").Value.String() == "" {
		runtime.MemProfileRate = 0
	}
	return m.M.Run()
}
