// Package e2e drives the built binary as its users do: between a real registry and real clients, all of them
// processes of their own, on loopback.
//
// Its rule: a test that needs a program which this machine does not have says so and is skipped; where
// TIDEPOOL_E2E=required it fails instead. Tests that wait for other programs more than they compute run beside each other;
// those that measure time do not.
package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// patience is how long anything may take that takes well under a second on an idle machine. It is only ever waited
// out by a test that fails.
const patience = programtest.Patience

// smokeTest is the only test that starts a server under -short.
const smokeTest = "TestUpstreamDown"

// needs skips t where one of the programs is missing, or fails it where the whole set is asked for.
func needs(t *testing.T, programs ...string) {
	t.Helper()
	testenv.Slow(t)
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			testenv.Lacks(t, "%v: apt-get install docker.io containerd podman skopeo docker-registry nginx strace", err)
		}
	}
}

// needsRoot is needs for the container engines that mount and chown.
func needsRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		testenv.Lacks(t, "container engines need root")
	}
}

// process is a running program, with methods that fail a test.
type process struct{ *programtest.Process }

// start runs a program until the test ends; adjust may change the command before.
func start(t *testing.T, adjust func(*exec.Cmd), name string, args ...string) *process {
	t.Helper()
	cmd := exec.Command(name, args...)
	if adjust != nil {
		adjust(cmd)
	}
	return &process{programtest.Run(t, cmd)}
}

// stop asks p to end, and returns its exit status.
func (p *process) stop(t *testing.T) int {
	t.Helper()
	p.Cmd.Process.Signal(syscall.SIGTERM)
	return p.wait(t)
}

// wait waits for p to end, and returns its exit status. A program that does not end is killed, which fails the test.
func (p *process) wait(t *testing.T) int {
	t.Helper()
	if err := p.Wait(); errors.Is(err, programtest.ErrHung) {
		t.Error(err)
	}
	return p.ProcessState.ExitCode()
}

// await polls until ok, which the program is expected to reach by itself.
func (p *process) await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	must(t, p.Await(context.Background(), what, ok)) // the test's context has ended in its clean-ups
}

// awaitLog waits until the program has logged a text. The log is written in the background, so it lags behind responses.
func (p *process) awaitLog(t *testing.T, text string) {
	t.Helper()
	p.await(t, "the log says "+text, func() bool { return strings.Contains(read(t, p.Log), text) })
}

// eventually polls another process's state, which nothing but polling can tell.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); {
		waited := time.Since(began)
		if waited > patience {
			t.Fatalf("waited %v in vain for: %s", patience, what)
		}
		<-time.After(min(10*time.Millisecond+waited/10, time.Second/2)) // ok may start a process, so a long wait polls less often
	}
}

// run runs a program to its end and returns what it printed on standard output.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	out, err := try(env, name, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func try(env []string, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), env...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// address is one of loopback that nobody else listens at.
func address(t *testing.T) string {
	t.Helper()
	at, err := origintest.FreeAddress()
	must(t, err)
	return at
}

// answers reports whether a GET of url gives 200, or 401, with which a registry asks for a login.
func answers(url string) bool {
	resp, err := http.Get(url)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	return resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusUnauthorized
}

// reachable reports whether something accepts connections at addr.
func reachable(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return false
	}
	c.Close()
	return true
}

// tidepool is a running `tidepool serve`.
type tidepool struct {
	*process
	t     *testing.T
	args  []string // besides the addresses and the data directory
	under []string // a command that runs it
	env   []string // besides what keeps it alone
	addr  string   // where clients come in
	admin string
	data  string

	binary string   // in place of the program under test; "": that
	stderr *os.File // in place of a file of the test's own; nil: that
}

// serve starts tidepool with its data in a directory of the test's own; args come after the flags that every test
// sets. It returns once it is ready.
func serve(t *testing.T, args ...string) *tidepool {
	t.Helper()
	p := prepare(t, args...)
	p.restart()
	return p
}

// prepare is serve without the start.
func prepare(t *testing.T, args ...string) *tidepool {
	t.Helper()
	if t.Name() != smokeTest {
		testenv.Slow(t)
	}
	return &tidepool{t: t, addr: address(t), admin: address(t), data: filepath.Join(t.TempDir(), "data"), args: slices.Clone(args)}
}

// command returns the command that runs p.
func (p *tidepool) command() *exec.Cmd {
	p.t.Helper()
	binary := p.binary
	if binary == "" {
		var err error
		binary, err = program()
		must(p.t, err)
	}
	s := programtest.Server{Binary: binary, Dir: filepath.Dir(p.data), Data: p.data, Listen: p.addr, Admin: p.admin,
		Flags: p.args, Env: p.env, Under: p.under}
	cmd, err := s.Command()
	must(p.t, err)
	if p.stderr != nil {
		cmd.Stderr = p.stderr
	}
	return cmd
}

// launch starts p and returns at once.
func (p *tidepool) launch() {
	p.t.Helper()
	p.process = &process{programtest.Run(p.t, p.command())}
}

// restart starts what was prepared, stopped or killed, and waits until it is ready.
func (p *tidepool) restart() {
	p.t.Helper()
	p.launch()
	p.await(p.t, "tidepool is ready", func() bool { return programtest.Ready(p.admin) })
}

func glob(t *testing.T, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(pattern)
	must(t, err)
	return names
}
