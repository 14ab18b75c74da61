// Package programtest builds tidepool and runs it, and other programs, as processes for tests and benchmarks.
//
// No wait for a process is without a time limit. On Linux, no process outlives the one that started it.
package programtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

// Patience is how long anything may take that takes well under a second on an idle machine.
const Patience = 90 * time.Second

// Process is a program that was started.
type Process struct {
	*exec.Cmd
	Log string // the file that its output is appended to

	ended chan struct{}
	err   error // of its end
}

// Start starts cmd. Those of its outputs that are not set are appended to the file log, or dropped if log is "".
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	if log != "" {
		f, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if cmd.Stdout == nil {
			cmd.Stdout = f
		}
		if cmd.Stderr == nil {
			cmd.Stderr = f
		}
	}
	endWithParent(cmd)
	cmd.WaitDelay = time.Second // for pipes that a child of the program keeps open
	p := &Process{Cmd: cmd, Log: log, ended: make(chan struct{})}
	started := make(chan error)
	go func() {
		defer close(p.ended)
		runtime.LockOSThread() // the kernel ends the process with the thread that started it, so no other goroutine may end that
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

func (p *Process) name() string { return filepath.Base(p.Path) }

// Ended returns a channel that is closed when the process has ended. ProcessState may be read after that.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Running reports whether the process has not ended.
func (p *Process) Running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// ErrHung says that a process was killed because it did not end in time.
var ErrHung = errors.New("did not end, and was killed")

// Wait waits for the process to end, and kills it after Patience. The error is that of exec.Cmd.Wait, or ErrHung.
func (p *Process) Wait() error { return p.WaitFor(Patience) }

// WaitFor is Wait with another time limit.
func (p *Process) WaitFor(limit time.Duration) error {
	select {
	case <-p.ended:
		return p.err
	case <-time.After(limit):
		p.Kill()
		return fmt.Errorf("%s %w after %v", p.name(), ErrHung, limit)
	}
}

// Stop asks the process to end, and then is Wait.
func (p *Process) Stop() error {
	_ = p.Process.Signal(syscall.SIGTERM) // it may have ended
	return p.Wait()
}

// Kill ends the process and its children at once, as a power cut does.
func (p *Process) Kill() {
	if p.Running() {
		kill(p.Process)
	}
	<-p.ended
}

// Await calls ok until it returns true. It fails if the process ends before, or after Patience.
func (p *Process) Await(ctx context.Context, what string, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for began := time.Now(); !ok(); {
		pause := time.Millisecond + time.Since(began)/50 // benchmarks measure short waits, and long ones must cost little
		select {
		case <-p.ended:
			return fmt.Errorf("%s ended (%s) before: %s\n%s", p.name(), p.ProcessState, what, Tail(p.Log))
		case <-ctx.Done():
			return fmt.Errorf("waited in vain for: %s: %w\n%s", what, ctx.Err(), Tail(p.Log))
		case <-time.After(min(pause, 100*time.Millisecond)):
		}
	}
	return nil
}

// Tail returns the end of a log, for the message of an error.
func Tail(log string) string {
	const most = 8 << 10
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-most):])
}
