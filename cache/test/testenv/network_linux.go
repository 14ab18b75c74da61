package testenv

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const insideVar = "TIDEPOOL_TEST_NETWORK"

// InNetwork reports whether t runs in a network of its own, which has only loopback. If it does not, InNetwork runs this
// test's binary again in such a network, and t has the result.
func InNetwork(t *testing.T, programs ...string) bool {
	t.Helper()
	if os.Getenv(insideVar) == t.Name() {
		Arrange(t, "ip", "link", "set", "lo", "up")
		return true
	}
	t.Parallel() // they mostly wait
	Slow(t)
	if os.Geteuid() != 0 {
		Lacks(t, "a network of its own needs root")
	}
	for _, p := range append(programs, "ip") {
		if _, err := exec.LookPath(p); err != nil {
			Lacks(t, "%v: apt-get install iproute2 iptables", err)
		}
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.parallel=8", "-test.timeout=20m")
	cmd.Env = append(os.Environ(), insideVar+"="+t.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	var out []byte
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		// Its death signal counts the parent's thread, not its process: on any other, a thread that ends with what another
		// test has locked to it meanwhile takes it along.
		runtime.LockOSThread()
		out, err = cmd.CombinedOutput()
	}()
	<-ended
	switch {
	case errors.Is(err, syscall.EPERM):
		Lacks(t, "root may not make a network of its own here: %v", err)
	case strings.Contains(string(out), "--- SKIP: "+t.Name()):
		t.Skipf("%s", out)
	case err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()):
		t.Errorf("in a network of its own: %v\n%s", err, out)
	}
	return false
}

// Apart gives a program a network of its own.
func Apart(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET} }
