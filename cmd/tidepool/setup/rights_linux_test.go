package setup

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A directory that cannot be written to is left as it is, with a word on what to do.
func TestReadOnlyDirectory(t *testing.T) {
	root := t.TempDir()
	put(t, root, "etc/docker/daemon.json", "{}")
	dir := filepath.Join(root, "etc/docker")
	if err := os.Chmod(dir, 0o555); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(dir, 0o755) // otherwise only root could remove the temporary directory
	before := tree(t, root)
	asNobody(t, func() {
		if d, err := Write(root, "docker", server); err == nil || !strings.Contains(err.Error(), "run the command as root") {
			t.Errorf("%v, %v", d, err)
		}
	})
	equal(t, "refused", tree(t, root), before)
}

// In a container root may mostly not give files to others. A file of somebody else is replaced all the same, and comes
// back as his.
func TestWithoutRightToGiveFiles(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can own files of others")
	}
	root := t.TempDir()
	name := put(t, root, fileOf("containerd"), "[host]\n")
	if err := os.Chown(name, 12, 34); err != nil {
		t.Fatal(err)
	}
	before := tree(t, root)
	onThread(t, func() error {
		header, data := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
		return unix.Capset(&header, &data[0])
	}, func() {
		if d, err := Write(root, "containerd", server); err != nil || d.Change != Replaced {
			t.Errorf("%v, %v", d, err)
		}
		if d, err := Undo(root, "containerd"); err != nil || d.Change != Restored {
			t.Errorf("%v, %v", d, err)
		}
	})
	equal(t, "undone", tree(t, root), before)
}

// asNobody does something with the file rights of nobody, where the test has those of root.
func asNobody(t *testing.T, do func()) {
	t.Helper()
	if os.Geteuid() != 0 {
		do()
		return
	}
	const nobody = 65534
	onThread(t, func() error { return unix.Setfsuid(nobody) }, do)
}

// onThread does something on a thread that has changed its rights.
func onThread(t *testing.T, change func() error, do func()) {
	t.Helper()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
		if err := change(); err != nil {
			t.Error(err)
			return
		}
		do()
	}()
	<-ended
}
