package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// byteSources are the sources of a blob's bytes. Each call of open creates a new cache.
var byteSources = []struct {
	name string
	open func(t *testing.T, h *fakeRegistry, ref Ref, data blobContent) *Cache
}{
	{"disk", func(t *testing.T, h *fakeRegistry, ref Ref, data blobContent) *Cache {
		c := open(t, h, Options{ScrubRate: -1})
		if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, data); err != nil {
			t.Fatalf("%d bytes, %v", n, err)
		}
		return c
	}},
	{"disk, unproven", func(t *testing.T, h *fakeRegistry, ref Ref, data blobContent) *Cache {
		dir := t.TempDir()
		c := open(t, h, Options{Dir: dir, ScrubRate: -1})
		if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, data); err != nil {
			t.Fatalf("%d bytes, %v", n, err)
		}
		time.Sleep(time.Second)
		closeCache(t, c)
		if err := os.RemoveAll(filepath.Join(c.disk.Root, "CLEAN")); err != nil {
			t.Fatal(err)
		}
		return open(t, h, Options{Dir: dir, ScrubRate: -1})
	}},
	{"flight", func(t *testing.T, h *fakeRegistry, ref Ref, data blobContent) *Cache {
		h.set(func(h *fakeRegistry) { h.readDelay = time.Millisecond })
		return open(t, h, Options{ScrubRate: -1})
	}},
	{"stream", func(t *testing.T, h *fakeRegistry, ref Ref, data blobContent) *Cache {
		return open(t, h, Options{ScrubRate: -1, FS: fullDisk(0)})
	}},
}

// client reads what a server sends at a given rate, and compares it.
func client(conn io.Reader, k *check, rate func(got int64) int64) {
	buf := make([]byte, 1<<20)
	for {
		n, err := conn.Read(buf[:min(int64(len(buf)), rate(k.n))])
		_, _ = k.Write(buf[:n])
		if err != nil {
			return
		}
		if rate(k.n) < int64(len(buf)) {
			time.Sleep(time.Second)
		}
	}
}

// A slow client gets the complete blob, whenever it has become slow. A client that does not read is disconnected.
func TestSlowClients(t *testing.T) {
	raceOnlyInShort(t)
	blob := newComputedContent(1, 1<<20)
	for _, from := range byteSources {
		for _, x := range []struct {
			name string
			rate func(got int64) int64 // bytes per second, by the number of received bytes
			cut  bool
		}{
			{"fast", func(int64) int64 { return 1 << 20 }, false},
			{"slow", func(int64) int64 { return 2 << 10 }, false},
			{"slower and slower", func(got int64) int64 {
				if got > 700<<10 {
					return 2 << 10
				}
				return 1 << 20
			}, false},
			{"too slow", func(int64) int64 { return 500 }, true},
			{"stuck", func(got int64) int64 {
				if got > 500<<10 {
					time.Sleep(10 * time.Minute)
				}
				return 1 << 20
			}, true},
		} {
			synctest.Test(t, func(t *testing.T) {
				h := newFakeRegistry()
				ref := h.addContent("docker.io", "library/a", blob.digest, blob)
				c := from.open(t, h, ref, blob)
				server, conn := net.Pipe()
				k := &check{want: blob}
				done := make(chan struct{})
				go func() {
					client(conn, k, x.rate)
					close(done)
				}()
				b, err := c.Open(t.Context(), ref, Whole)
				if err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				err = b.SendRange(t.Context(), server, 0, -1)
				took := time.Since(began)
				_, _ = server.Close(), b.Close()
				<-done
				if err := k.verdict(err, blob.size); (err != nil) != x.cut || x.cut && (!errors.Is(err, os.ErrDeadlineExceeded) || took > 2*writeTimeout+time.Second) {
					t.Errorf("%s, %s: %d bytes in %v, %v", from.name, x.name, k.n, took, err)
				}
			})
		}
	}
}

// sendfileConn is a connection that would send files with sendfile.
type sendfileConn struct {
	check
	files, others int
	largest       int64
}

func (k *sendfileConn) ReadFrom(r io.Reader) (n int64, err error) {
	limited, ok := r.(*io.LimitedReader)
	if !ok {
		return 0, errors.New("no limit")
	}
	if _, ok := limited.R.(*os.File); ok {
		k.files++
	} else {
		k.others++
	}
	k.largest = max(k.largest, limited.N)
	return io.Copy(&k.check, r)
}

// Stored and running downloads are sent with sendfile, and large ones in large chunks.
func TestSendfile(t *testing.T) {
	testenv.Slow(t)
	blob := newComputedContent(2, 80<<20)
	h := newFakeRegistry()
	ref := h.addContent("docker.io", "library/a", blob.digest, blob)
	c := open(t, h, Options{})
	for i := range 2 {
		for _, part := range []disk.Span{{From: 0, To: blob.size}, {From: 5, To: 60 << 20}} {
			b, err := c.Open(t.Context(), ref, Want{Off: part.From, N: part.To - part.From})
			if err != nil {
				t.Fatal(err)
			}
			k := &sendfileConn{want: blob, off: part.From}
			err = b.SendRange(t.Context(), k, part.From, part.To-part.From)
			if err := errors.Join(k.verdict(err, part.To-part.From), b.Close()); err != nil {
				t.Errorf("%d bytes, %v", k.n, err)
			}
			if k.files == 0 || k.others > 0 || i > 0 && (k.largest != maxChunk || k.files > 16) {
				t.Errorf("%s: %d stretches of files, up to %d bytes, and %d of others", b.From, k.files, k.largest, k.others)
			}
		}
	}
}

// If the disk cannot be read, the source continues, provided that the bytes sent before can be verified together with
// the new ones. This also works for a late reader that finds the download finished and renamed.
func TestUnreadable(t *testing.T) {
	testenv.Slow(t)
	for _, x := range []unreadable{
		{"at once", false, disk.Span{From: 0, To: 4 << 20}, 0, true},
		{"in the middle", false, disk.Span{From: 0, To: 4 << 20}, 5, true},
		{"range", false, disk.Span{From: 1 << 20, To: 3 << 20}, 3, true},
		{"unproven, at once", true, disk.Span{From: 0, To: 4 << 20}, 0, true},
		{"unproven, in the middle", true, disk.Span{From: 0, To: 4 << 20}, 5, false},
		{"unproven range", true, disk.Span{From: 1 << 20, To: 3 << 20}, 20, true},
	} {
		for _, late := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) { x.run(t, late) })
		}
	}
}

type unreadable struct {
	name     string
	unproven bool
	part     disk.Span
	reads    int // number of reads that succeed
	ok       bool
}

func (x unreadable) run(t *testing.T, late bool) {
	blob := newComputedContent(3, 4<<20)
	h := newFakeRegistry()
	ref := h.addContent("docker.io", "library/a", blob.digest, blob)
	dir := t.TempDir()
	var second atomic.Pointer[Cache]
	disk := &faulty{delay: func(a operation) time.Duration {
		if c := second.Load(); late && c != nil && a.verb == "open" && strings.Contains(a.name, "/partial/") && c.Stats().Landed == 0 {
			return time.Second // the reader, because nothing else opens the file before it is stored
		}
		return 0
	}}
	c := open(t, h, Options{Dir: dir, FS: disk, ScrubRate: -1})
	if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, blob); err != nil {
		t.Fatalf("%d bytes, %v", n, err)
	}
	time.Sleep(time.Second)
	closeCache(t, c)
	if x.unproven {
		if err := os.RemoveAll(filepath.Join(c.disk.Root, "CLEAN")); err != nil {
			t.Fatal(err)
		}
	}
	c = open(t, h, Options{Dir: dir, FS: disk, ScrubRate: -1})
	second.Store(c)
	h.set(func(h *fakeRegistry) { h.readDelay = time.Millisecond })
	reads, replaced := 0, false // a new file has replaced the damaged one and can be read
	disk.when(func(a operation) error {
		if !strings.Contains(a.name, "/blobs/") {
			return nil
		}
		replaced = replaced || a.verb == "rename"
		if a.verb == "read" && !replaced {
			if reads++; reads > x.reads {
				return unix.EIO
			}
		}
		return nil
	})
	n, _, err := fetchRange(t.Context(), c, ref, x.part.From, x.part.To-x.part.From, blob)
	if (err == nil) != x.ok || errors.Is(err, errDiffers) {
		t.Errorf("%s, late: %t: %d bytes, %v", x.name, late, n, err)
	}
	disk.when(nil)
	if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, blob); err != nil {
		t.Errorf("%s, late: %t: after: %d bytes, %v", x.name, late, n, err)
	}
	if c.Stats().Corrupt != 1 {
		t.Errorf("%s, late: %t: %+v", x.name, late, c.Stats())
	}
}

// If the source continues after a disk error, wrong bytes from it are not sent to the end either.
func TestUnreadableAndWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeRegistry()
		blob := newComputedContent(4, 4<<20)
		ref := h.addContent("docker.io", "library/a", blob.digest, blob)
		disk := &faulty{}
		c := open(t, h, Options{FS: disk, ScrubRate: -1})
		if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, blob); err != nil {
			t.Fatalf("%d bytes, %v", n, err)
		}
		time.Sleep(time.Second)
		h.set(func(h *fakeRegistry) { h.fault = func(request) fault { return fault{flip: 3 << 20} } })
		reads := 0
		disk.when(func(a operation) error {
			if a.verb == "read" && strings.Contains(a.name, "/blobs/") {
				if reads++; reads > 5 {
					return unix.EIO
				}
			}
			return nil
		})
		if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, blob); !errors.Is(err, ErrCorrupt) || n > blob.size-unverifiedTail {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
}

// A reader of the complete blob never gets the last bytes of wrong content. Running range requests are aborted.
func TestHoldback(t *testing.T) {
	data := randomBytes(5, 1<<20)
	for _, blind := range []bool{false, true} {
		for _, at := range []int64{1, 1 << 19, 1<<20 - 1} {
			synctest.Test(t, func(t *testing.T) {
				h := newFakeRegistry()
				h.noSizes, h.readDelay = blind, 10*time.Millisecond
				ref := h.addBlob("docker.io", "library/a", data)
				h.fault = func(request) fault { return fault{flip: at} }
				c := open(t, h, Options{ScrubRate: -1})
				inParallel(6, func(i int) {
					off, n := int64(0), int64(-1)
					if i > 2 {
						off, n = 100, 1<<20-100
					}
					b, err := c.Open(t.Context(), ref, Want{Off: off, N: n})
					if err != nil {
						t.Error(err)
						return
					}
					k := &check{want: bytes.NewReader(data), off: off}
					if i > 2 {
						// Still reading when the error is found.
						k.slow = func(int) { time.Sleep(100 * time.Millisecond) }
					}
					err = b.SendRange(t.Context(), k, off, n)
					if !errors.Is(err, ErrCorrupt) || n < 0 && k.n > 1<<20-unverifiedTail || b.Close() != nil {
						t.Errorf("blind %t, wrong from %d, reader %d: %d bytes, %v", blind, at, i, k.n, err)
					}
				})
				if s := c.Stats(); s.Landed != 0 || s.Corrupt != 1 {
					t.Errorf("%+v", s)
				}
			})
		}
	}
}

// Range requests can be made to wait until the digest is verified.
func TestProvenRanges(t *testing.T) {
	for _, wrong := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newFakeRegistry()
			h.readDelay = 100 * time.Millisecond
			data := randomBytes(6, 2<<20)
			ref := h.addBlob("docker.io", "library/a", data)
			if wrong {
				h.fault = func(request) fault { return fault{flip: 2<<20 - 1} }
			}
			c := open(t, h, Options{ScrubRate: -1, ProvenRanges: true})
			b, err := c.Open(t.Context(), ref, Want{Off: 10, N: 100})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			k := &check{want: bytes.NewReader(data), off: 10}
			if err := b.SendRange(ctx, k, 10, 100); !errors.Is(err, context.DeadlineExceeded) || k.n > 0 {
				t.Errorf("%d bytes before the proof, %v", k.n, err)
			}
			err = b.SendRange(t.Context(), k, 10, 100)
			if err := errors.Join(k.verdict(err, 100), b.Close()); wrong != errors.Is(err, ErrCorrupt) || !wrong && err != nil {
				t.Errorf("wrong %t: %d bytes, %v", wrong, k.n, err)
			}
		})
	}
}
