package programtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Run starts cmd for a test. It is stopped when the test ends, and a test that has failed shows its log.
func Run(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Start(cmd, filepath.Join(t.TempDir(), filepath.Base(cmd.Path)+".log"))
	if err != nil {
		t.Fatal(err)
	}
	stopAfter(t, p)
	return p
}

// Serve starts a tidepool for a test as Run does, and waits until it is ready.
func Serve(t testing.TB, flags ...string) *Server {
	t.Helper()
	s := &Server{Dir: t.TempDir(), Flags: flags}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	stopAfter(t, s.Process)
	return s
}

func stopAfter(t testing.TB, p *Process) {
	t.Cleanup(func() {
		_ = p.Process.Signal(syscall.SIGTERM) // it may have ended
		select {
		case <-p.ended:
		case <-time.After(Patience):
			t.Errorf("%s %v after %v\n%s", p.name(), ErrHung, Patience, p.abort())
		}
		if t.Failed() {
			t.Logf("%s said:\n%s", p.name(), Tail(p.Log))
		}
	})
}

// abort kills a process that hangs. For a tidepool it returns the goroutines' stacks, because such a hang may be hard to reproduce.
func (p *Process) abort() (stacks string) {
	if !strings.HasPrefix(p.name(), "tidepool") {
		p.Kill()
		return ""
	}
	_ = p.Process.Signal(syscall.SIGQUIT)
	_ = p.WaitFor(10 * time.Second)
	log, _ := os.ReadFile(p.Log) // Tail reports the error
	_, stacks, _ = strings.Cut(string(log), "SIGQUIT: quit\n")
	return stacks
}
