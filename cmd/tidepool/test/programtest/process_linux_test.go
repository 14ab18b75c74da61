package programtest

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// shell returns a script and a pipe. The pipe ends when the script and all its children have ended.
func shell(t *testing.T, script string) (cmd *exec.Cmd, ends *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	cmd = exec.Command("sh", "-c", script)
	cmd.ExtraFiles = []*os.File{w}
	return cmd, r
}

func awaitLog(t *testing.T, p *Process, word string) {
	t.Helper()
	if err := p.Await(t.Context(), word, func() bool { return strings.Contains(Tail(p.Log), word) }); err != nil {
		t.Fatal(err)
	}
}

func awaitEnd(t *testing.T, cmd *exec.Cmd, ends *os.File) {
	t.Helper()
	_, _ = cmd.ExtraFiles[0].Close(), ends.SetReadDeadline(time.Now().Add(Patience))
	if _, err := io.ReadAll(ends); err != nil {
		t.Errorf("a process is left: %v", err)
	}
}

func TestHungProcessIsKilledWithItsChildren(t *testing.T) {
	cmd, ends := shell(t, `trap "" TERM; sleep 200 & echo started; wait`)
	p := Run(t, cmd)
	awaitLog(t, p, "started")
	if err := p.WaitFor(time.Millisecond); !errors.Is(err, ErrHung) || p.Running() {
		t.Errorf("%v; running: %v", err, p.Running())
	}
	awaitEnd(t, cmd, ends)
}

func TestProcessEndsWithItsParent(t *testing.T) {
	const parent = "PROGRAMTEST_PARENT"
	if os.Getenv(parent) != "" {
		child := exec.Command("sleep", "200")
		child.ExtraFiles = []*os.File{os.NewFile(3, "pipe")}
		if _, err := Start(child, ""); err == nil {
			os.Exit(7)
		}
		return
	}
	cmd, ends := shell(t, `exec "$0" -test.run=^`+t.Name()+`$`)
	cmd.Args, cmd.Env = append(cmd.Args, os.Args[0]), []string{parent + "=1", "PATH=" + os.Getenv("PATH")}
	if p := Run(t, cmd); p.Wait() == nil || p.ProcessState.ExitCode() != 7 {
		t.Fatalf("the parent ended with %v", p.ProcessState)
	}
	awaitEnd(t, cmd, ends)
}

func TestServerThatEndsSaysWhy(t *testing.T) {
	s := &Server{Dir: filepath.Join(t.TempDir(), "new"), Binary: "tidepool", Under: []string{"sh", "-c", `echo "refused: $*"; exit 2`},
		Config: "scrub: off\n", Flags: []string{"--disk", "1GiB"}}
	err := s.Start(t.Context())
	want := "refused: serve --listen " + s.Listen + " --admin " + s.Admin + " --data " + s.Dir + "/data --disk 1GiB --config " + s.Dir + "/config.yaml"
	if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "exit status 2") {
		t.Errorf("%v, want %q", err, want)
	}
}
