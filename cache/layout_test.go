package cache

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestBadState replaces each file that a start reads by something else. The start must succeed, stored content must be
// served, and the rest must be downloaded.
func TestBadState(t *testing.T) {
	testenv.Slow(t)
	kinds := map[string]func(path string) error{
		"absent":         func(string) error { return nil },
		"empty":          func(p string) error { return os.WriteFile(p, nil, 0o600) },
		"one byte":       func(p string) error { return os.WriteFile(p, []byte{'7'}, 0o600) },
		"noise":          func(p string) error { return os.WriteFile(p, randomBytes(1, 10<<10), 0o600) },
		"full directory": func(p string) error { return os.MkdirAll(p+"/sub/sub", 0o700) },
		"pipe":           func(p string) error { return unix.Mkfifo(p, 0o600) },
		"symlink":        func(p string) error { return os.Symlink(filepath.Join(t.TempDir(), "nowhere"), p) },
	}
	names := []string{"LOCK", "FORMAT", "CLEAN", "facts.db", "tmp", "tmp/1", "partial", "partial/sha256", "blobs/sha512", "pins", "extra"}
	for i, name := range names {
		for j, kind := range slices.Sorted(maps.Keys(kinds)) {
			if !longTests && (i+j)%2 != 0 { // each name still meets several kinds, and each kind several names
				continue
			}
			do := kinds[kind]
			t.Run(name+"/"+kind, func(t *testing.T) {
				testenv.ExtendedUnless(t, kind == "noise")
				synctest.Test(t, func(t *testing.T) {
					w := newTestObjects(10, 100<<10)
					w.image("latest")
					dir := stored(t, w, true)
					path := filepath.Join(dir, "store", name)
					if err := errors.Join(os.RemoveAll(path), do(path)); err != nil {
						t.Fatal(err)
					}
					c := mustOpen(t, w, Options{Dir: dir})
					more := newTestObjects(11, 101<<10, 2<<20)
					for _, ref := range more.refs {
						w.put(more.data[ref])
					}
					for range 2 {
						if err := errors.Join(w.pullAll(t.Context(), c), more.pullAll(t.Context(), c)); err != nil {
							t.Error(err)
						}
						time.Sleep(settleTime)
					}
					// A lost permission is restored with a sample. The content is not downloaded again.
					if sent := w.sentBytes(w.refs[1].Digest); sent != 100<<10 && sent != 100<<10+fetch.SampleSize {
						t.Errorf("%d bytes fetched of what was held", sent)
					}
					mustClose(t, c)
				})
			})
		}
	}
}

// TestNewerFormat checks that an older version does not use the state of a newer one, and keeps it for a later upgrade.
func TestNewerFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := staticContent()[:2<<20]
		w := newTestObjects(10, 100<<10)
		dir, _ := interruptedDownload(t, w, data, 1<<20, false)
		store := filepath.Join(dir, "store")
		c := mustOpen(t, w, Options{Dir: dir})
		if err := w.pullAll(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		mustClose(t, c)
		for n := range 2 { // upgrade, downgrade, upgrade, downgrade
			if err := os.WriteFile(filepath.Join(store, "FORMAT"), []byte("2\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			c = mustOpen(t, w, Options{Dir: dir})
			if err := w.pullAll(t.Context(), c); err != nil {
				t.Error(err)
			}
			if sent := w.sentBytes(w.refs[1].Digest); sent > 100<<10+int64(n+1)*fetch.SampleSize {
				t.Errorf("%d bytes fetched of what was held", sent)
			}
			if c.disk.Clean {
				t.Error("believes the newer one's word")
			}
			time.Sleep(settleTime)
			if n := c.Stats().DiskEntries; n != len(w.refs) {
				t.Errorf("%d entries", n)
			}
			mustClose(t, c)
		}
		for _, name := range []string{"facts.db.format2", "facts.db.format2.1", "partial.format2", "CLEAN.format2"} {
			if _, err := os.Stat(filepath.Join(store, name)); err != nil {
				t.Error(err)
			}
		}
		if n := countFiles(filepath.Join(store, "partial.format2")); n != 2 {
			t.Errorf("%d files of the download that broke off", n)
		}
		if b, err := os.ReadFile(filepath.Join(store, "FORMAT")); string(b) != "1\n" {
			t.Errorf("%q, %v", b, err)
		}
	})
}

// TestTwoProcesses checks that the second process gets an error that says who uses the directory and what to do.
func TestTwoProcesses(t *testing.T) {
	w, dir := newTestObjects(10), t.TempDir()
	c := mustOpen(t, w, Options{Dir: dir})
	_, err := New(t.Context(), w, Options{Dir: dir})
	if err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "another tidepool") ||
		!strings.Contains(err.Error(), "--data") {
		t.Errorf("the second hears %v", err)
	}
	if err := w.pullAll(t.Context(), c); err != nil {
		t.Errorf("the first: %v", err)
	}
	mustClose(t, c)
	mustClose(t, mustOpen(t, w, Options{Dir: dir}))
}

// TestStoreDirectoryIsPrivate checks that no other user can write to or read the store, whoever created the data
// directory.
func TestStoreDirectoryIsPrivate(t *testing.T) {
	defer unix.Umask(unix.Umask(0))
	given := filepath.Join(t.TempDir(), "volume")
	root := filepath.Join(given, "store")
	for range 2 {
		mustClose(t, mustOpen(t, newFakeSource(), Options{Dir: given}))
		err := filepath.Walk(given, func(path string, fi os.FileInfo, err error) error {
			if path != given && err == nil && fi.Mode().Perm()&0o077 != 0 {
				err = fmt.Errorf("%s is %s", path, fi.Mode())
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
		if err := os.Chmod(root, 0o777); err != nil { // as Kubernetes does with the files of a volume
			t.Fatal(err)
		}
	}
	if os.Getuid() != 0 {
		t.Skip("only root can give a directory away")
	}
	if err := os.Chown(root, 1234, 1234); err != nil {
		t.Fatal(err)
	}
	mustClose(t, mustOpen(t, newFakeSource(), Options{Dir: given})) // root may use it
	if fi, err := os.Stat(root); err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", fi.Mode(), err)
	}
}

// TestSlowSync checks that no request waits for a slow disk.
func TestSlowSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := &faulty{dirty: map[string][]disk.Span{}, delay: func(a operation) time.Duration {
			if a.verb == "sync" || a.verb == "syncfs" {
				return 5 * time.Second
			}
			return 0
		}}
		w := newTestObjects(10, 100<<10, 2<<20, 3<<20)
		w.image("latest")
		c := mustOpen(t, w, Options{Dir: t.TempDir(), FS: files})
		at := time.Now()
		for range 3 {
			if err := w.pullAll(t.Context(), c); err != nil {
				t.Error(err)
			}
		}
		if d := time.Since(at); d > time.Second {
			t.Errorf("took %s", d)
		}
		time.Sleep(settleTime)
		if err := audit(c.disk); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}

// TestFileTimes checks that the times of files affect only the order of eviction.
func TestFileTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestObjects(100<<10, 101<<10, 102<<10)
		dir := stored(t, w, true)
		for i, at := range []time.Time{time.Unix(0, 0), time.Unix(-1e9, 0), time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)} {
			if err := os.Chtimes(blobPath(dir, w.refs[i].Digest), at, at); err != nil {
				t.Fatal(err)
			}
		}
		w.set(func(s *fakeSource) { s.down = true })
		c := mustOpen(t, w, Options{Dir: dir})
		time.Sleep(settleTime)
		if err := errors.Join(w.pullAll(t.Context(), c), audit(c.disk)); err != nil {
			t.Error(err)
		}
		mustClose(t, c)
	})
}

// TestReadError checks that a file that cannot be read causes no failed request, and is removed.
func TestReadError(t *testing.T) {
	for _, clean := range []bool{true, false} {
		for _, size := range []int{1000, 200 << 10, 2 << 20} {
			t.Run(fmt.Sprintf("clean %v/%d", clean, size), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newTestObjects(size)
					dir := stored(t, w, clean)
					bad := blobPath(dir, w.refs[0].Digest)
					files := &faulty{dirty: map[string][]disk.Span{}, fault: func(a operation) error {
						if a.name == bad && a.verb == "read" {
							return unix.EIO
						}
						return nil
					}}
					c := mustOpen(t, w, Options{Dir: dir, FS: files, ScrubRate: -1})
					if err := w.pullAll(t.Context(), c); err != nil {
						t.Error(err)
					}
					files.when(nil)
					time.Sleep(settleTime)
					w.set(func(s *fakeSource) { s.down = true })
					if err := errors.Join(w.pullAll(t.Context(), c), audit(c.disk)); err != nil {
						t.Errorf("not healed: %v", err)
					}
					mustClose(t, c)
				})
			})
		}
	}
}

// TestCloseUnderLoad checks that a client that is reading when the cache closes gets either an error or the correct
// content.
func TestCloseUnderLoad(t *testing.T) {
	w := newTestObjects(10, 10<<10, 100<<10, 2<<20)
	w.image("latest")
	c := mustOpen(t, w, Options{Dir: t.TempDir()})
	var wg sync.WaitGroup
	closing := make(chan struct{})
	for range 8 {
		wg.Go(func() {
			for i := 0; ; i++ {
				err := w.pullAll(t.Context(), c)
				if errors.Is(err, errWrong) && !errors.Is(err, ErrClosed) {
					t.Error(err)
				}
				select {
				case <-closing:
					if i > 20 || errors.Is(err, ErrClosed) {
						return
					}
				default:
				}
			}
		})
	}
	time.AfterFunc(20*time.Millisecond, func() { close(closing) })
	<-closing
	mustClose(t, c)
	wg.Wait()
}
