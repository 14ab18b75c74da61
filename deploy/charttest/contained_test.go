package charttest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	core "k8s.io/api/core/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// A container as a runtime starts it: an own root file system that is read-only, the pod's user and capabilities, volumes of their
// sizes, and a network without anybody else.

// isolated is what the process of a container is to have. A test's binary that is started with one in its environment becomes it.
type isolated struct {
	Root         string
	Mounts       []mount
	User, Group  int
	Capabilities []uintptr // that it keeps
	Command, Env []string
}

type mount struct {
	At       string
	From     string // a directory; "": a file system of its own
	Size     int64  // of that
	ReadOnly bool
}

const isolatedVar = "TIDEPOOL_TEST_CONTAINER"

func TestMain(m *testing.M) {
	if text := os.Getenv(isolatedVar); text != "" {
		runtime.LockOSThread()
		var c isolated
		err := json.Unmarshal([]byte(text), &c)
		if err == nil {
			err = c.become()
		}
		fmt.Fprintln(os.Stderr, "no container:", err)
		os.Exit(125)
	}
	os.Exit(m.Run())
}

// become replaces this process, which has namespaces of its own, by the container's.
func (c isolated) become() error {
	const quiet = unix.MS_NOSUID | unix.MS_NODEV
	steps := []error{
		unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
		unix.Mount(c.Root, c.Root, "", unix.MS_BIND, ""),
		unix.Mount("proc", c.Root+"/proc", "proc", quiet, ""),
		unix.Mount("/dev", c.Root+"/dev", "", unix.MS_BIND|unix.MS_REC, ""),
	}
	for _, m := range c.Mounts {
		at := filepath.Join(c.Root, m.At)
		if m.From == "" { // as the kubelet does for fsGroup
			steps = append(steps, unix.Mount("tmpfs", at, "tmpfs", quiet, fmt.Sprintf("size=%d,mode=2775,uid=0,gid=%d", m.Size, c.Group)))
			continue
		}
		steps = append(steps, unix.Mount(m.From, at, "", unix.MS_BIND, ""))
		if m.ReadOnly {
			steps = append(steps, unix.Mount("", at, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
		}
	}
	steps = append(steps, unix.Mount("", c.Root, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""), exec.Command("ip", "link", "set", "lo", "up").Run(),
		unix.Chroot(c.Root), unix.Chdir("/"), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	kept := map[uintptr]bool{}
	for _, one := range c.Capabilities {
		kept[one] = true
	}
	for one := uintptr(0); one <= unix.CAP_LAST_CAP; one++ {
		if !kept[one] {
			steps = append(steps, unix.Prctl(unix.PR_CAPBSET_DROP, one, 0, 0, 0))
		}
	}
	steps = append(steps, syscall.Setgroups([]int{c.Group}), syscall.Setgid(c.Group), syscall.Setuid(c.User))
	if err := errors.Join(steps...); err != nil {
		return err
	}
	return syscall.Exec(c.Command[0], c.Command, c.Env)
}

// capabilities by the names that Kubernetes has for them.
var capabilities = map[core.Capability]uintptr{"CHOWN": unix.CAP_CHOWN, "DAC_OVERRIDE": unix.CAP_DAC_OVERRIDE, "FOWNER": unix.CAP_FOWNER}

// lacks skips a test for what this machine does not have, unless all of it is required.
func lacks(t *testing.T, what string, args ...any) {
	t.Helper()
	if os.Getenv("TIDEPOOL_E2E") == "required" {
		t.Fatalf(what, args...)
	}
	t.Skipf(what, args...)
}

// container is a running one.
type container struct {
	*programtest.Process
	t    *testing.T
	user int
}

// contain starts a pod's container with files at its mounts, by the names of volumes. A volume without files is a disk of size.
func contain(t *testing.T, p core.PodSpec, c core.Container, files map[string]string, env []string, size int64) *container {
	t.Helper()
	if os.Geteuid() != 0 {
		lacks(t, "a container needs root")
	}
	bin, err := programtest.StaticBinary()
	must(t, err)
	image := t.TempDir() // as the Dockerfile has it
	for _, dir := range []string{"usr/bin", "etc/ssl/certs", "proc", "dev", "tmp", "var/lib/tidepool"} {
		must(t, os.MkdirAll(filepath.Join(image, dir), 0o755))
	}
	must(t, exec.Command("cp", bin, filepath.Join(image, "usr/bin/tidepool")).Run())
	must(t, os.Chmod(image, 0o755))
	in := isolated{Root: image, Env: append([]string{"PATH=/usr/bin", "TIDEPOOL_LISTEN=:5000", "TIDEPOOL_DATA=/var/lib/tidepool"}, env...)}
	if pod := p.SecurityContext; pod.RunAsUser != nil {
		in.User, in.Group = int(*pod.RunAsUser), int(*pod.FSGroup)
	}
	if u := c.SecurityContext.RunAsUser; u != nil {
		in.User, in.Group = int(*u), int(*c.SecurityContext.RunAsGroup)
	}
	for _, one := range c.SecurityContext.Capabilities.Add {
		in.Capabilities = append(in.Capabilities, capabilities[one])
	}
	in.Command = append([]string{"/usr/bin/tidepool"}, c.Args...)
	for i := range in.Command {
		for _, e := range env { // as the kubelet does
			name, value, _ := strings.Cut(e, "=")
			in.Command[i] = strings.ReplaceAll(in.Command[i], "$("+name+")", value)
		}
	}
	for _, m := range c.VolumeMounts {
		must(t, os.MkdirAll(filepath.Join(image, m.MountPath), 0o755))
		in.Mounts = append(in.Mounts, mount{At: m.MountPath, From: files[m.Name], Size: size, ReadOnly: m.ReadOnly})
	}
	text, err := json.Marshal(in)
	must(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), isolatedVar+"="+string(text))
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS}
	started, err := programtest.Start(cmd, filepath.Join(t.TempDir(), "log"))
	if errors.Is(err, syscall.EPERM) {
		lacks(t, "root may not make namespaces here: %v", err)
	}
	must(t, err)
	t.Cleanup(started.Kill)
	return &container{Process: started, t: t, user: in.User}
}

// run runs a command in the container, as kubectl exec does.
func (r *container) run(command ...string) ([]byte, error) {
	user := fmt.Sprint(r.user)
	enter := []string{"--target", fmt.Sprint(r.Cmd.Process.Pid), "--mount", "--net", "--pid", "--root", "--wd", "--setuid", user, "--setgid", user}
	return exec.Command("nsenter", append(enter, command...)...).CombinedOutput()
}

// succeeds runs a probe's command in the container until it is content.
func (r *container) succeeds(p *core.Probe) {
	r.t.Helper()
	var out []byte
	err := r.Await(r.t.Context(), fmt.Sprint(p.Exec.Command), func() bool {
		var err error
		out, err = r.run(p.Exec.Command...)
		return err == nil
	})
	if err != nil {
		r.t.Fatalf("%v\nthe probe said: %s", err, out)
	}
}

// stop ends the container as the kubelet does, and returns what it said.
func (r *container) stop(within time.Duration) string {
	r.t.Helper()
	must(r.t, r.Cmd.Process.Signal(syscall.SIGTERM))
	if err := r.WaitFor(within); err != nil {
		r.t.Errorf("it ended with %v\n%s", err, programtest.Tail(r.Log))
	}
	said, err := os.ReadFile(r.Log)
	must(r.t, err)
	return string(said)
}
