package programtest

import (
	"errors"
	"os/exec"
	"path/filepath"
	"testing"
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
		if err := p.Stop(); errors.Is(err, ErrHung) {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("%s said:\n%s", p.name(), Tail(p.Log))
		}
	})
}
