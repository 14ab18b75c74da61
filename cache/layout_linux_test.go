package cache

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestReadOnlyStart starts on a read-only disk: stored content is served, and the rest is passed through until the disk is writable.
func TestReadOnlyStart(t *testing.T) {
	w, more := newTestObjects(10, 100<<10, 2<<20), newTestObjects(11, 101<<10, 3<<20)
	w.image("latest")
	var dir string
	synctest.Test(t, func(inner *testing.T) { dir = storedIn(inner, t.TempDir(), w, true) })
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		t.Skip("cannot mount: ", err)
	}
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
	if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Skip("cannot mount read-only: ", err)
	}
	synctest.Test(t, func(t *testing.T) {
		for _, ref := range more.refs {
			w.put(more.data[ref])
		}
		c := mustOpen(t, w, Options{Dir: dir, Private: func(string) bool { return true }})
		for range 2 {
			if err := errors.Join(w.pullAll(t.Context(), c), more.pullAll(t.Context(), c)); err != nil {
				t.Error(err)
			}
			time.Sleep(settleTime)
		}
		w.set(func(s *fakeSource) { s.down = true })
		if err := w.pullAll(t.Context(), c); err != nil {
			t.Errorf("held, allowed, and with the upstream down: %v", err)
		}
		if err := c.Health(); !errors.Is(err, unix.EROFS) {
			t.Errorf("health: %v", err)
		}

		if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REMOUNT, ""); err != nil {
			t.Fatal(err)
		}
		w.set(func(s *fakeSource) { s.down = false })
		time.Sleep(settleTime)
		if err := errors.Join(more.pullAll(t.Context(), c), c.Health(), c.Warning()); err != nil {
			t.Errorf("after a remount: %v, want no problem", err)
		}
		if second, err := New(t.Context(), w, Options{Dir: dir}); err == nil {
			t.Error("a second cache has started, want the directory to be locked after the remount")
			mustClose(t, second)
		}
		mustClose(t, c)
		w.set(func(s *fakeSource) { s.down = true })
		c = mustOpen(t, w, Options{Dir: dir, Private: func(string) bool { return true }})
		if err := more.pullAll(t.Context(), c); err != nil {
			t.Errorf("after a restart in an outage: %v, want what was pulled after the remount", err)
		}
		mustClose(t, c)
	})
}
