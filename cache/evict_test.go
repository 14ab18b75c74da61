package cache

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestBudgetUnderLoad pulls far more than the budget, with many clients at once, completely and in ranges. Some go on
// reading while their content is evicted. The disk usage must never exceed the budget.
func TestBudgetUnderLoad(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	const budget = 8 << 20
	w := newTestObjects()
	for i := range 60 {
		b := staticContent()[i : i+(i*i%37+1)*50<<10]
		w.add(w.put(b), b)
	}
	dir := t.TempDir()
	c := mustOpen(t, w, Options{Dir: dir, Disk: budget})
	done, over := make(chan struct{}), make(chan int64)
	go func() {
		var most int64
		for {
			select {
			case <-done:
				over <- most
				return
			default:
				used := c.disk.Sums().Used
				most = max(most, used)
			}
		}
	}()
	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() {
			r := rand.New(rand.NewPCG(7, uint64(i)))
			for range 60 {
				ref := w.refs[r.IntN(len(w.refs))]
				data := w.data[ref]
				off, n := int64(0), int64(-1)
				if r.IntN(3) == 0 {
					off = r.Int64N(int64(len(data)))
					n = r.Int64N(int64(len(data)) - off + 1)
				}
				if err := read(t.Context(), c, ref, off, n, data); err != nil {
					t.Errorf("%s %d+%d: %v", ref, off, n, err)
				}
			}
		})
	}
	wg.Wait()
	close(done)
	if most := <-over; most > budget || most < budget/2 {
		t.Errorf("%d bytes used, budget %d", most, budget)
	}
	if s := c.Stats(); s.Evicted == 0 {
		t.Errorf("%+v", s)
	}
	mustClose(t, c)
	// Each file may have an unused part in its last block.
	if n, files := onDisk(t, dir), countFiles(dir); n > budget+4096*int64(files) {
		t.Errorf("%d on disk in %d files, budget %d", n, files, budget)
	}
}

// onDisk returns the disk usage of a data directory.
func onDisk(t *testing.T, dir string) (n int64) {
	t.Helper()
	for _, sub := range []string{"blobs", "partial", "tmp"} {
		err := filepath.WalkDir(filepath.Join(dir, "store", sub), func(_ string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			fi, err := d.Info()
			if err == nil {
				n += fi.Sys().(*syscall.Stat_t).Blocks * 512
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// TestReadWhileEvicted checks that content with readers is not evicted. Removed content stays readable to its end, and
// its bytes are counted until then.
func TestReadWhileEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(2<<20, 2<<20, 2<<20)
		c := mustOpen(t, w, Options{Dir: t.TempDir(), Disk: 13 << 19})
		if err := w.pullAll(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		first := w.refs[0]
		b, err := c.Open(t.Context(), first, Whole)
		if err != nil {
			t.Fatal(err)
		}
		for _, ref := range w.refs[1:] { // now the first one is the next to evict
			if err := read(t.Context(), c, ref, 0, -1, w.data[ref]); err != nil {
				t.Fatal(err)
			}
		}
		more := staticContent()[7 : 7+3<<20]
		if err := read(t.Context(), c, w.put(more), 0, -1, more); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		if !c.disk.Holds(first.Digest) || c.Stats().Evicted != 2 {
			t.Errorf("evicted while it is read: %+v", c.Stats())
		}
		file, _ := c.disk.Peek(first.Digest)
		file.DropDamaged(errors.New("said the test"))
		_ = file.Close()
		time.Sleep(settleTime)
		if got := c.disk.Sums().Used; got != 5<<20 {
			t.Errorf("%d in use while a removed file is open", got)
		}
		if onDisk(t, c.o.Dir) > 3<<20+4096 {
			t.Error("still has its name")
		}
		m := match{left: w.data[first]}
		if err := b.SendRange(t.Context(), &m, 0, -1); err != nil || m.wrong || len(m.left) > 0 {
			t.Errorf("%d missing, %v", len(m.left), err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if err := audit(c.disk); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}

// TestLayersInUseAreEvictedLast checks that layers stay stored as long as their manifest is requested.
func TestLayersInUseAreEvictedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(1<<20, 1<<20+1)
		used := w.image("used")
		c := mustOpen(t, w, Options{Dir: t.TempDir(), Disk: 5 << 20})
		if err := w.pullAll(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		for i := range 20 {
			b := staticContent()[100+i : 100+i+1<<20]
			if err := read(t.Context(), c, w.put(b), 0, -1, b); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			if err := read(t.Context(), c, used, 0, -1, w.data[used]); err != nil { // its layers are not read
				t.Fatal(err)
			}
		}
		for _, ref := range w.refs[:2] {
			if !c.disk.Holds(ref.Digest) {
				t.Errorf("%s was evicted", ref)
			}
		}
		if c.Stats().Evicted < 15 {
			t.Errorf("%+v", c.Stats())
		}
		mustClose(t, c)
	})
}

// TestPartialsAreCounted checks that an unfinished download counts with the bytes that it has, whatever the length of
// its file is. A restart finds the same size. The download is evicted when space is needed.
func TestPartialsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects()
		dir, data := t.TempDir(), staticContent()
		ref := w.put(data)
		w.stop[ref.Digest] = 7<<20 + 4096
		c := mustOpen(t, w, Options{Dir: dir, Disk: 12 << 20, Fill: FillAsked})
		if err := read(t.Context(), c, ref, 7<<20, 4096, data); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		size := func() int64 { return c.disk.Sums().Used }
		if err := audit(c.disk); err != nil || size() < 4096 || size() > 16<<10 {
			t.Errorf("%d in use, %v", size(), err)
		}
		mustClose(t, c)
		c = mustOpen(t, w, Options{Dir: dir, Disk: 12 << 20})
		time.Sleep(settleTime)
		if err := audit(c.disk); err != nil || size() < 4096 || size() > 16<<10 {
			t.Errorf("after a restart: %d in use, %v", size(), err)
		}
		for i := range 8 {
			b := staticContent()[i : i+2<<20]
			if err := read(t.Context(), c, w.put(b), 0, -1, b); err != nil {
				t.Fatal(err)
			}
			time.Sleep(settleTime)
		}
		if c.disk.Has(disk.Key{Digest: ref.Digest, Partial: disk.RegistryMark(ref.Registry)}) || countFiles(filepath.Join(dir, "store", "partial")) != 0 {
			t.Error("not evicted")
		}
		if err := audit(c.disk); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}
