package command

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestScripts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script",
		Setup: func(e *testscript.Env) error {
			home := filepath.Join(e.WorkDir, "home")
			e.Setenv("HOME", home)
			e.Setenv("XDG_CONFIG_HOME", home)
			e.Setenv("XDG_CACHE_HOME", home)
			if strings.HasPrefix(filepath.Base(e.WorkDir), "script-setup") {
				e.Setenv("TIDEPOOL_ADMIN", "off") // or setup would ask a server of this machine for its imports
			}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"exits": exits, "port": port, "await": await, "term": sending(syscall.SIGTERM), "hup": sending(syscall.SIGHUP)},
	})
}

// exits CODE COMMAND… wants that very exit code.
func exits(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	got := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// port NAME… sets each variable to a port that is free.
func port(ts *testscript.TestScript, _ bool, args []string) {
	for _, name := range args {
		at, err := origintest.FreeAddress()
		ts.Check(err)
		_, n, err := net.SplitHostPort(at)
		ts.Check(err)
		ts.Setenv(name, n)
	}
}

// await URL STATUS asks until that is the answer.
func await(ts *testscript.TestScript, _ bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for tick := time.NewTicker(10 * time.Millisecond); ; {
		resp, err := http.Get(args[0])
		if err == nil {
			ts.Check(resp.Body.Close())
			if strconv.Itoa(resp.StatusCode) == args[1] {
				return
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			ts.Fatalf("%s does not come to %s: %v", args[0], args[1], err)
		}
	}
}

// sending returns a command that sends a signal to what runs in the background.
func sending(signal os.Signal) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, _ bool, _ []string) {
		for _, c := range ts.BackgroundCmds() {
			ts.Check(c.Process.Signal(signal))
		}
	}
}
