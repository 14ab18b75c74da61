package cache

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/internal/cleanup"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// stored returns a data directory with the files of an earlier process. It must be used inside a synctest bubble.
func stored(t *testing.T, w *testObjects, clean bool) (dir string) {
	return storedIn(t, t.TempDir(), w, clean)
}

func storedIn(t *testing.T, dir string, w *testObjects, clean bool) string {
	t.Helper()
	c := mustOpen(t, w, Options{Dir: dir})
	if err := w.pullAll(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	time.Sleep(settleTime)
	mustClose(t, c)
	if !clean {
		if err := os.RemoveAll(filepath.Join(dir, "store", "CLEAN")); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// blobPath returns the path of a blob in a data directory.
func blobPath(dir string, d Digest) string {
	return filepath.Join(dir, "store", "blobs", d.Algorithm(), d.Hex()[:2], d.Hex())
}

// TestSyncedBeforeNamed checks that data is synced before it gets its final name. This applies to blobs, and to the
// clean-shutdown marker.
func TestSyncedBeforeNamed(t *testing.T) {
	for name, apart := range map[string]bool{"together": false, "one by one": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { syncedBeforeNamed(t, apart) })
		})
	}
}

func syncedBeforeNamed(t *testing.T, apart bool) {
	r := newTrial(t)
	r.fs.apart = apart
	named, marked := 0, 0
	r.fs.seen = func(a operation) {
		switch {
		case a.verb == "rename" && strings.Contains(a.name, "/blobs/"):
			named++
			if parts := r.fs.dirty[a.from]; len(parts) > 0 {
				t.Errorf("%v: %d writes not synced", a, len(parts))
			}
		case a.verb == "rename" && filepath.Base(a.name) == "CLEAN":
			marked++
			for name, parts := range r.fs.dirty {
				if len(parts) > 0 {
					t.Errorf("%v: %s has writes that are not synced", a, name)
				}
			}
		}
	}
	if err := r.work(); err != nil {
		t.Fatal(err)
	}
	if named < len(r.testObjects.refs) || marked != 2 {
		t.Errorf("%d names, %d marks", named, marked)
	}
}

// TestFailedSync checks that a failed sync is not repeated on the same file.
func TestFailedSync(t *testing.T) {
	for name, size := range map[string]int{"small": 70 << 10, "large": 2 << 20} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, files := newTestObjects(size), &faulty{dirty: map[string][]disk.Span{}}
				c := mustOpen(t, w, Options{Dir: t.TempDir(), FS: files})
				files.when(func(a operation) error {
					if a.verb == "sync" || a.verb == "syncfs" {
						return unix.EIO
					}
					return nil
				})
				if err := w.pullAll(t.Context(), c); err != nil {
					t.Fatal(err)
				}
				fetched := w.sentBytes(w.refs[0].Digest) // twice if it was removed before its reader had opened it
				time.Sleep(time.Second)
				files.when(nil)
				if c.Health() == nil || c.disk.Has(disk.Key{Digest: w.refs[0].Digest}) {
					t.Errorf("kept, health %v", c.Health())
				}
				time.Sleep(settleTime)
				if err := errors.Join(c.Health(), w.pullAll(t.Context(), c)); err != nil {
					t.Error(err)
				}
				time.Sleep(settleTime)
				if err := audit(c.disk); err != nil {
					t.Error(err)
				}
				if got, want := w.sentBytes(w.refs[0].Digest), fetched+int64(size); got != want {
					t.Errorf("%d bytes fetched, want %d", got, want)
				}
				mustClose(t, c)
			})
		})
	}
}

// TestFullDisk checks what clients and operators see while the disk cannot be written.
func TestFullDisk(t *testing.T) {
	raceOnlyInShort(t)
	for name, fault := range map[string]error{
		"no room": unix.ENOSPC, "quota": unix.EDQUOT, "write error": unix.EIO, "read-only": unix.EROFS,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				held, later := newTestObjects(2<<20, 10, 100<<10), newTestObjects(11, 101<<10, 3<<20)
				for _, ref := range later.refs {
					held.put(later.data[ref])
				}
				core, logs := observer.New(zap.WarnLevel)
				files := &faulty{dirty: map[string][]disk.Span{}}
				c := mustOpen(t, held, Options{Dir: t.TempDir(), FS: files, Log: zap.New(core)})
				if err := held.pullAll(t.Context(), c); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				files.when(func(a operation) error {
					if a.writes() {
						return fault
					}
					return nil
				})
				for range 5 {
					if err := errors.Join(later.pullAll(t.Context(), c), held.pullAll(t.Context(), c)); err != nil {
						t.Fatal(err)
					}
					time.Sleep(disk.CheckInterval + time.Second)
				}
				if err := c.Health(); !errors.Is(err, fault) {
					t.Errorf("health: %v", err)
				}
				if n := logs.FilterMessageSnippet("cannot write to the data directory").Len(); n != 1 {
					t.Errorf("%d warnings: %v", n, logs.All())
				}
				if n, full := c.Stats().Evicted, (errors.Is(fault, unix.ENOSPC) || errors.Is(fault, unix.EDQUOT)); full != (n > 0) {
					t.Errorf("%d evicted", n) // the largest, to free space
				}
				for _, ref := range held.refs[1:] {
					if n := held.sentBytes(ref.Digest); n != int64(len(held.data[ref])) {
						t.Errorf("%s: %d bytes fetched: it was held", ref, n)
					}
				}
				files.when(nil)
				time.Sleep(settleTime)
				if err := errors.Join(c.Health(), later.pullAll(t.Context(), c)); err != nil {
					t.Error(err)
				}
				time.Sleep(settleTime)
				held.set(func(s *fakeSource) { s.down = true })
				if err := errors.Join(later.pullAll(t.Context(), c), audit(c.disk)); err != nil {
					t.Errorf("not kept: %v", err)
				}
				mustClose(t, c)
			})
		})
	}
}

// TestInodesExhausted checks that content is evicted if the disk reports that it is full although it has free space.
func TestInodesExhausted(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const most = 64
		w, files := newTestObjects(), &faulty{dirty: map[string][]disk.Span{}}
		dir := t.TempDir()
		files.fault = func(a operation) error {
			if a.verb != "create" || strings.HasSuffix(a.name, disk.MapSuffix) {
				return nil
			}
			if n := countFiles(filepath.Join(dir, "store", "blobs")); n >= most {
				return unix.ENOSPC
			}
			return nil
		}
		c := mustOpen(t, w, Options{Dir: dir, FS: files, Disk: most * 100 << 10})
		for i := range 3 * most {
			b := staticContent()[i : i+80<<10]
			if err := read(t.Context(), c, w.put(b), 0, -1, b); err != nil {
				t.Fatal(err)
			}
			time.Sleep(disk.CheckInterval)
		}
		if s := c.Stats(); s.Evicted == 0 || s.Evicted > 2*most || s.DiskEntries < most/2 {
			t.Errorf("%+v", s)
		}
		mustClose(t, c)
	})
}

func countFiles(dir string) (n int) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			n++
		}
		return nil
	})
	return n
}

// TestOutOfDescriptors checks that content is not removed if the process has no free file descriptor to open it.
func TestOutOfDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, files := newTestObjects(100<<10), &faulty{dirty: map[string][]disk.Span{}}
		c := mustOpen(t, w, Options{Dir: t.TempDir(), FS: files})
		ref := w.refs[0]
		for _, fault := range []error{nil, unix.EMFILE, nil} {
			files.when(func(a operation) error {
				if a.verb == "open" || a.verb == "create" {
					return fault
				}
				return nil
			})
			if err := w.pullAll(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			time.Sleep(settleTime)
		}
		if n := w.sentBytes(ref.Digest); n != 200<<10 {
			t.Errorf("%d bytes fetched", n)
		}
		mustClose(t, c)
	})
}

// TestRestart checks that content is served during the scan, however long the scan takes.
func TestRestart(t *testing.T) {
	testenv.Slow(t)
	w := newTestObjects()
	for i := range 300 {
		b := staticContent()[i : i+i*400]
		w.add(w.put(b), b)
	}
	for _, clean := range []bool{true, false} {
		t.Run(fmt.Sprintf("clean %v", clean), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w.set(func(s *fakeSource) { s.down = false })
				dir := stored(t, w, clean)
				w.set(func(s *fakeSource) { s.down = true })
				slow := slowScan{disk.OS{}, make(chan struct{})}
				c := mustOpen(t, w, Options{Dir: dir, FS: slow})
				if err := w.pullAll(t.Context(), c); err != nil {
					t.Errorf("while scanning: %v", err)
				}
				if c.Stats().Scanned {
					t.Error("scanned")
				}
				close(slow.listed)
				time.Sleep(settleTime)
				if err := errors.Join(w.pullAll(t.Context(), c), audit(c.disk)); err != nil {
					t.Error(err)
				}
				if !c.disk.AllVerified() {
					t.Error("read, and not proven")
				}
				mustClose(t, c)
				if _, err := os.Stat(filepath.Join(dir, "store", "CLEAN")); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// slowScan is a file system on which blobs cannot be listed until a channel is closed.
type slowScan struct {
	disk.FS
	listed chan struct{}
}

func (s slowScan) ReadDir(dir string) ([]fs.DirEntry, error) {
	if strings.Contains(dir, "/blobs/") {
		<-s.listed
	}
	return s.FS.ReadDir(dir)
}

// TestRestartEvictsNothing checks that a start does not evict its own content. It checks the free space before it knows
// which content is stored.
func TestRestartEvictsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(1<<20, 1<<20+1, 1<<20+2, 1<<20+3)
		dir := stored(t, w, true)
		tight := &space{total: 20 << 20} // 1 MiB of this must stay free
		tight.free.Store(3 << 20)
		c := mustOpen(t, w, Options{Dir: dir, FS: tight, Disk: 1 << 30})
		time.Sleep(settleTime)
		if s := c.Stats(); s.Evicted != 0 || s.DiskEntries != 4 || s.DiskBudget != 6<<20+6 {
			t.Errorf("%+v", s)
		}
		tight.free.Store(512 << 10) // others fill the disk while there are no requests
		time.Sleep(disk.CheckInterval + time.Second)
		if s := c.Stats(); s.Evicted != 1 || s.DiskEntries != 3 {
			t.Errorf("%+v", s)
		}
		mustClose(t, c)
	})
}

// TestOthersFillDisk checks that operators learn when other programs leave no space for content, and once only.
func TestOthersFillDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(1<<20, 1<<20+1)
		core, logs := observer.New(zap.WarnLevel)
		tight := &space{total: 1 << 30}
		c := mustOpen(t, w, Options{Dir: t.TempDir(), FS: tight, Log: zap.New(core)})
		time.Sleep(2 * disk.CheckInterval)
		if err := c.Health(); err == nil || !c.Stats().DiskFailed {
			t.Errorf("health %v, %+v", err, c.Stats())
		}
		if err := w.pullAll(t.Context(), c); err != nil {
			t.Error(err)
		}
		if n := logs.Len(); n != 1 {
			t.Errorf("%d lines: %v", n, logs.All())
		}
		tight.free.Store(1 << 29)
		time.Sleep(2 * disk.CheckInterval)
		if err := errors.Join(c.Health(), w.pullAll(t.Context(), c)); err != nil {
			t.Error(err)
		}
		time.Sleep(settleTime)
		if s := c.Stats(); s.DiskFailed || s.DiskEntries != 2 {
			t.Errorf("%+v", s)
		}
		mustClose(t, c)
	})
}

// space is a file system with a given amount of free space.
type space struct {
	disk.OS
	free  atomic.Int64
	total int64
}

func (s *space) Space(string) (free, total int64, err error) { return s.free.Load(), s.total, nil }

// TestCleanOnlyWhenProven checks the starts after a crash. The clean-shutdown marker is written only when all files are
// verified.
func TestCleanOnlyWhenProven(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(100<<10, 2<<20)
		dir := stored(t, w, false)
		c := mustOpen(t, w, Options{Dir: dir, ScrubRate: -1})
		if err := read(t.Context(), c, w.refs[0], 0, -1, w.data[w.refs[0]]); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		mustClose(t, c)
		c = mustOpen(t, w, Options{Dir: dir})
		if c.disk.Clean {
			t.Error("clean, with a file that nobody has read")
		}
		time.Sleep(time.Hour) // the scrub reads the file
		mustClose(t, c)
		c = mustOpen(t, w, Options{Dir: dir})
		if !c.disk.Clean {
			t.Error("not clean, with everything read")
		}
		mustClose(t, c)
	})
}

// TestScrub checks that a scrub finds damaged files, and that the next pull replaces them.
func TestScrub(t *testing.T) {
	raceOnlyInShort(t)
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(100<<10, 2<<20, 5<<20)
		dir := stored(t, w, true)
		victim := w.refs[1]
		damage(t, blobPath(dir, victim.Digest), 1<<20+5)
		c := mustOpen(t, w, Options{Dir: dir, ScrubRate: 1 << 20})
		time.Sleep(time.Second)
		if c.Stats().Corrupt != 0 {
			t.Error("found faster than the limit lets it read")
		}
		time.Sleep(10 * time.Second)
		if s := c.Stats(); s.Corrupt != 1 || s.DiskEntries != 2 {
			t.Errorf("%+v", s)
		}
		if err := errors.Join(w.pullAll(t.Context(), c)); err != nil {
			t.Error(err)
		}
		time.Sleep(settleTime)
		damage(t, blobPath(dir, victim.Digest), 17)
		time.Sleep(cleanup.Interval)
		if s := c.Stats(); s.Corrupt != 2 {
			t.Errorf("the next day: %+v", s)
		}
		if err := errors.Join(w.pullAll(t.Context(), c)); err != nil {
			t.Error(err)
		}
		time.Sleep(settleTime)
		if err := audit(c.disk); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}

// damage flips one bit.
func damage(t *testing.T, path string, at int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	b[0] ^= 4
	_, err2 := f.WriteAt(b[:], at)
	if err = errors.Join(err, err2, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestDamaged checks files that were changed. After a clean stop, files with the correct size are trusted. The scrub
// finds damage in them.
func TestDamaged(t *testing.T) {
	testenv.Slow(t)
	keep := func(data []byte) func(string) error {
		return func(path string) error { return os.WriteFile(path, data, 0o600) }
	}
	flipped := func(data []byte, at int) []byte {
		data = bytes.Clone(data)
		data[at] ^= 1
		return data
	}
	kinds := []struct {
		name    string
		trusted bool // by a clean start
		do      func(path string, data []byte) error
	}{
		{"first bit", true, func(p string, b []byte) error { return keep(flipped(b, 0))(p) }},
		{"last bit", true, func(p string, b []byte) error { return keep(flipped(b, len(b)-1))(p) }},
		{"zeroes", true, func(p string, b []byte) error { return keep(make([]byte, len(b)))(p) }},
		{"empty", false, func(p string, _ []byte) error { return keep(nil)(p) }},
		{"shorter", false, func(p string, b []byte) error { return keep(b[:len(b)-1])(p) }},
		{"half", false, func(p string, b []byte) error { return keep(b[:len(b)/2])(p) }},
		{"longer", false, func(p string, b []byte) error { return keep(append(bytes.Clone(b), 0))(p) }},
		{"directory", false, func(p string, _ []byte) error { return os.Mkdir(p, 0o700) }},
		{"full directory", false, func(p string, _ []byte) error { return os.MkdirAll(p+"/a/b", 0o700) }},
		{"symlink", false, func(p string, b []byte) error {
			return errors.Join(keep(b)(filepath.Join(filepath.Dir(p), "real")), os.Symlink("real", p))
		}},
		{"dangling symlink", false, func(p string, _ []byte) error { return os.Symlink("nowhere", p) }},
		{"pipe", false, func(p string, _ []byte) error { return unix.Mkfifo(p, 0o600) }},
		{"gone", false, func(string, []byte) error { return nil }},
		{"directory gone", false, func(p string, _ []byte) error { return os.RemoveAll(filepath.Dir(p)) }},
		{"file for directory", false, func(p string, b []byte) error {
			return errors.Join(os.RemoveAll(filepath.Dir(p)), keep(b)(filepath.Dir(p)))
		}},
	}
	for i, kind := range kinds {
		for j, size := range []int{1000, 100 << 10, 2 << 20} {
			for k, when := range []string{"clean", "unclean", "running"} {
				if kind.trusted && when != "unclean" && size > store.SmallBlob {
					continue
				}
				if !longTests && !kind.trusted && (i+j+k)%3 != 0 { // each kind still meets each size and each moment
					continue
				}
				for _, part := range []int64{-1, 900} {
					t.Run(fmt.Sprintf("%s/%d/%s/%d", kind.name, size, when, part), func(t *testing.T) {
						testenv.ExtendedUnless(t, size < 1<<20 && part < 0)
						synctest.Test(t, func(t *testing.T) { testDamaged(t, size, when, part, kind.do) })
					})
				}
			}
		}
	}
}

func testDamaged(t *testing.T, size int, when string, part int64, do func(path string, data []byte) error) {
	w := newTestObjects(size)
	ref, data := w.refs[0], w.data[w.refs[0]]
	dir := stored(t, w, when != "unclean")
	path := blobPath(dir, ref.Digest)
	var c *Cache
	if when == "running" {
		c = mustOpen(t, w, Options{Dir: dir, ScrubRate: -1})
		time.Sleep(settleTime)
	}
	if err := errors.Join(os.Remove(path), do(path, data)); err != nil {
		t.Fatal(err)
	}
	if c == nil {
		c = mustOpen(t, w, Options{Dir: dir, ScrubRate: -1})
	}
	// One response may be aborted, if the damage is found only at the end. None may be wrong.
	err := read(t.Context(), c, ref, 0, part, data)
	if errors.Is(err, errWrong) && !errors.Is(err, ErrCorrupt) {
		t.Errorf("first: %v", err)
	}
	if err := errors.Join(read(t.Context(), c, ref, 0, -1, data), read(t.Context(), c, ref, 0, part, data)); err != nil {
		t.Errorf("then: %v", err)
	}
	time.Sleep(settleTime)
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, data) {
		t.Errorf("not healed: %d bytes, %v", len(got), err)
	}
	if err := errors.Join(c.Health(), audit(c.disk)); err != nil && !strings.Contains(err.Error(), "/real ") {
		t.Error(err)
	}
	mustClose(t, c)
}
