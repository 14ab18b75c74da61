package cache

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/cleanup"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestPrune checks that metadata for content that was deleted long ago is removed, and nothing else.
func TestPrune(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(70 << 10)
		held := w.image("held")
		gone := newTestObjects(71 << 10)
		lost := gone.image("lost")
		for _, ref := range gone.refs {
			w.put(gone.data[ref])
		}
		w.tag("lost", gone.data[lost])
		dir := t.TempDir()
		var later atomic.Int64
		c := mustOpen(t, w, Options{Dir: dir, FS: steadyDisk{}, Now: func() time.Time { return time.Now().Add(time.Duration(later.Load())) }})
		if err := errors.Join(w.pullAll(t.Context(), c), gone.pullAll(t.Context(), c)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for _, ref := range gone.refs {
			if ref.Tag == "" {
				c.disk.Remove(disk.Key{Digest: ref.Digest})
			}
		}
		count := func() (n int) {
			c.store.Metadata.Scan("", func(string, []byte) bool { n++; return true })
			return n
		}
		before := count()
		families := func() (n int) {
			c.store.Metadata.Scan("p", func(string, []byte) bool { n++; return true })
			c.store.Metadata.Scan("c", func(string, []byte) bool { n++; return true })
			return n
		}
		if families() != 4 {
			t.Errorf("%d families", families())
		}
		time.Sleep(cleanup.Interval + time.Hour)
		if got := families(); got != 2 {
			t.Errorf("%d families left", got)
		}
		if got := count(); got != before-2 {
			t.Errorf("%d facts left of %d after a day", got, before)
		}
		later.Store(int64(cleanup.RecordTTL))
		time.Sleep(4*day + cleanup.Interval) // until the clock is trusted
		var left []string
		c.store.Metadata.Scan("", func(k string, v []byte) bool {
			if d, _, ok := cleanup.Subject(k, v); !ok || !c.disk.Holds(d) && k != catalog.CoverageKey {
				left = append(left, k)
			}
			return true
		})
		if len(left) > 0 || count() < 6 {
			t.Errorf("%d facts left, %q about what is not held", count(), left)
		}
		w.set(func(s *fakeSource) { s.down = true })
		if err := read(t.Context(), c, held, 0, -1, w.data[held]); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}

// TestPermissionsLost checks that after a loss of the metadata the registry is asked again. Nothing may be allowed
// without that.
func TestPermissionsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(70 << 10)
		dir := stored(t, w, true)
		if err := os.Truncate(filepath.Join(dir, "store", "facts.db"), 5000); err != nil {
			t.Fatal(err)
		}
		c := mustOpen(t, w, Options{Dir: dir, Private: func(string) bool { return true }})
		ref := w.refs[0]
		w.set(func(s *fakeSource) { s.down = true })
		if err := read(t.Context(), c, ref, 0, -1, w.data[ref]); !errors.Is(err, ErrUnavailable) {
			t.Errorf("nobody to ask, and it says %v", err)
		}
		w.set(func(s *fakeSource) { s.down = false; delete(s.all, ref.Digest) })
		if err := read(t.Context(), c, ref, 0, -1, w.data[ref]); !errors.Is(err, ErrNotFound) {
			t.Errorf("the upstream says no, and it says %v", err)
		}
		w.put(w.data[ref])
		if err := read(t.Context(), c, ref, 0, -1, w.data[ref]); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}
