package cache

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// openFiles counts the open files, and how often a file was opened.
type openFiles struct {
	disk.FS
	n, opened atomic.Int64
}

func (o *openFiles) OpenFile(name string, flag int, perm fs.FileMode) (disk.File, error) {
	f, err := o.FS.OpenFile(name, flag, perm)
	if err != nil || filepath.Base(name) == "owner" { // The store reads that one periodically.
		return f, err
	}
	o.n.Add(1)
	o.opened.Add(1)
	return &openFile{File: f, count: o}, nil
}

type openFile struct {
	disk.File
	count *openFiles
}

func (f *openFile) Close() error {
	f.count.n.Add(-1)
	return f.File.Close()
}

// TestIdleDownloads reads a few bytes of each of many blobs, as lazy image formats do. The files, goroutines and memory
// for later range requests must have a limit. Bytes that were received must not be downloaded again.
func TestIdleDownloads(t *testing.T) {
	testenv.Slow(t)
	const blobs, size, part = 1500, 100 << 10, 90
	w := newTestObjects()
	for i := range blobs {
		b := staticContent()[i : i+size]
		w.add(w.put(b), b)
	}
	synctest.Test(t, func(t *testing.T) {
		files := &openFiles{FS: disk.OS{}}
		c := mustOpen(t, w, Options{Dir: t.TempDir(), FS: files, ScrubRate: -1})
		time.Sleep(settleTime)
		ranges := func() {
			for _, ref := range w.refs {
				if err := read(t.Context(), c, ref, size/2, part, w.data[ref]); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
		}
		before, open, routines := heap(), files.n.Load(), runtime.NumGoroutine()
		ranges()
		held, left, memory := files.n.Load()-open, runtime.NumGoroutine()-routines, heap()-before
		t.Logf("%d bytes of %d blobs: %d files, %d goroutines, %.1f MB", part, blobs, held, left, float64(memory)/1e6)
		if held > 10 || left > blobs/2 || memory > blobs*16<<10 {
			t.Error("more than there may be, for nobody")
		}
		ranges()
		for _, ref := range w.refs {
			if n := w.sentBytes(ref.Digest); n != part {
				t.Fatalf("%d bytes fetched for %d", n, part)
			}
		}
		time.Sleep(settleTime)
		if err := audit(c.disk); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}

// heap returns the amount of memory in use.
func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// TestMemoryOfWaitingClients has many clients that wait for a source, which has sent only a few bytes to each. The
// memory use must depend on the size of their requests.
func TestMemoryOfWaitingClients(t *testing.T) {
	const clients, size, part = 500, 100 << 10, 90
	synctest.Test(t, func(t *testing.T) {
		h := newFakeRegistry()
		h.fault = func(request) fault { return fault{cut: size/2 + 10, stall: true} }
		c := open(t, h, Options{ScrubRate: -1})
		time.Sleep(settleTime)
		before := heap()
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range clients {
			data := staticContent()[i : i+size]
			ref := h.addBlob("docker.io", "library/a", data)
			wg.Go(func() {
				if _, _, err := fetchRange(ctx, c, ref, size/2, part, bytes.NewReader(data)); !errors.Is(err, context.Canceled) {
					t.Errorf("%v", err)
				}
			})
		}
		synctest.Wait()
		if n := (heap() - before) / clients; n > 64<<10 {
			t.Errorf("%d bytes of memory for each client", n)
		}
		cancel()
		wg.Wait()
	})
}
