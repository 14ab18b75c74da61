package cache

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestReadOnlyStart starts on a read-only disk: stored content is served, and the rest is passed through.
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
		mustClose(t, c)
	})
}
