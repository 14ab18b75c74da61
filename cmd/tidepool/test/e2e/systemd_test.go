package e2e

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// listener is what systemd is to a service: a datagram socket that gets a message for each thing told.
type listener struct {
	*net.UnixConn
	name string
}

func listenAsSystemd(t *testing.T) listener {
	t.Helper()
	dir, err := os.MkdirTemp("", "notify") // a socket's name is short
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	name := filepath.Join(dir, "socket")
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return listener{c, name}
}

// next is the next message, or "" where none comes within a time.
func (l listener) next(t *testing.T, within time.Duration) string {
	t.Helper()
	must(t, l.SetReadDeadline(time.Now().Add(within)))
	b := make([]byte, 4<<10)
	n, err := l.Read(b)
	if os.IsTimeout(err) {
		return ""
	}
	must(t, err)
	return string(b[:n])
}

// beats reads messages until as many as n in a row are all that systemd's watchdog wants.
func (l listener) beats(t *testing.T, n int) {
	t.Helper()
	for range n {
		if got := l.next(t, patience); got != "WATCHDOG=1" {
			t.Fatalf("systemd was told %q", got)
		}
	}
}

// TestSystemd stands in for systemd: it is told when clients may come, that they are served for as long as its client listener
// accepts them, and that the end is near.
func TestSystemd(t *testing.T) {
	t.Parallel()
	needs(t, "strace")
	systemd := listenAsSystemd(t)
	const within = 2 * time.Second
	p := prepare(t, "--log-format", "json")
	p.env = []string{"NOTIFY_SOCKET=" + systemd.name, "WATCHDOG_USEC=" + strconv.FormatInt(within.Microseconds(), 10)}
	p.restart()
	if got, want := systemd.next(t, patience), "READY=1\nSTATUS=serving pulls at "+p.addr; got != want {
		t.Fatalf("systemd was told %q, want %q", got, want)
	}
	systemd.beats(t, 2)

	// The client listener accepts nobody; all else of the process runs on.
	tracer := start(t, nil, "strace", "-f", "-p", strconv.Itoa(p.Cmd.Process.Pid), "-o", "/dev/null",
		"-e", "trace=accept4", "-e", "inject=accept4:error=EMFILE")
	tracer.await(t, "strace is attached", func() bool { return strings.Contains(programtest.Tail(tracer.Log), "attached") })
	p.await(t, "the watchdog goes unanswered for as long as makes systemd act", func() bool { return systemd.next(t, within) == "" })
	p.await(t, "the log says why", func() bool { return strings.Contains(programtest.Tail(p.Log), "the client listener is not responding") })
	tracer.stop(t)
	systemd.beats(t, 2)
	if log := programtest.Tail(p.Log); strings.Contains(log, `"msg":"request"`) {
		t.Errorf("the watchdog is logged as a client:\n%s", log)
	}

	must(t, p.Cmd.Process.Signal(syscall.SIGTERM))
	var told string
	for told = "WATCHDOG=1"; told == "WATCHDOG=1"; told = systemd.next(t, patience) {
	}
	if want := "STOPPING=1\nSTATUS=draining requests for at most 30s"; told != want {
		t.Errorf("systemd was told %q, want %q", told, want)
	}
	if code := p.wait(t); code != 0 {
		t.Errorf("exit status %d", code)
	}
}

// Where nobody is to be told, nothing is; where nobody listens, pulls are served all the same.
func TestSystemdIsGone(t *testing.T) {
	needs(t)
	p := prepare(t)
	p.env = []string{"NOTIFY_SOCKET=/nowhere/socket", "WATCHDOG_USEC=never"}
	p.restart()
	p.await(t, "the log says so", func() bool {
		log := programtest.Tail(p.Log)
		return strings.Contains(log, "cannot notify systemd: READY=1") && strings.Contains(log, "cannot notify systemd's watchdog")
	})
	if code := p.stop(t); code != 0 {
		t.Errorf("exit status %d", code)
	}
}

// TestCrashEndsBySignal ends a server as systemd's watchdog does. The unit does not restart what ends with the exit status 2, which is Go's
// for a crash and ours for a wrong configuration.
func TestCrashEndsBySignal(t *testing.T) {
	needs(t)
	t.Parallel()
	p := serve(t)
	limits := read(t, "/proc/"+strconv.Itoa(p.Cmd.Process.Pid)+"/limits")
	if !regexp.MustCompile(`Max core file size +0 +0`).MatchString(limits) {
		t.Errorf("a crash may leave a core file:\n%s", limits)
	}
	must(t, p.Cmd.Process.Signal(syscall.SIGABRT))
	p.wait(t)
	if status := p.ProcessState.Sys().(syscall.WaitStatus); !status.Signaled() || status.Signal() != syscall.SIGABRT {
		t.Errorf("it ended with %s, want the signal", p.ProcessState)
	}
}
