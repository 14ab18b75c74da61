package disk

import (
	"crypto/sha512"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// stepFS is the real file system. Tests do something before and after its steps, or let them fail.
type stepFS struct {
	OS
	beforeRemove, afterRename func(name string)
	beforeOpen, beforeRename  func(name string) error
}

func (s *stepFS) Remove(name string) error {
	if s.beforeRemove != nil {
		s.beforeRemove(name)
	}
	return s.OS.Remove(name)
}

func (s *stepFS) Rename(from, to string) error {
	if s.beforeRename != nil {
		if err := s.beforeRename(to); err != nil {
			return err
		}
	}
	err := s.OS.Rename(from, to)
	if s.afterRename != nil && err == nil {
		s.afterRename(to)
	}
	return err
}

func (s *stepFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if s.beforeOpen != nil && flag&os.O_CREATE == 0 {
		if err := s.beforeOpen(name); err != nil {
			return nil, err
		}
	}
	return s.OS.OpenFile(name, flag, perm)
}

func openStepFS(t *testing.T) (*Store, *stepFS) {
	t.Helper()
	s := &stepFS{}
	d, err := OpenStore(t.TempDir(), 1<<20, s, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d, s
}

// checkHeld checks that the content is stored, at its final path.
func checkHeld(t *testing.T, d *Store, g content.Digest, data []byte) {
	t.Helper()
	got, err := os.ReadFile(d.Path(Key{Digest: g}))
	if !d.Holds(g) || err != nil || string(got) != string(data) {
		t.Errorf("stored: %t, with %q: %v", d.Holds(g), got, err)
	}
}

// TestRoomIsMadeAgain loses the space that was made for a push, before the push has reserved it.
func TestRoomIsMadeAgain(t *testing.T) {
	const half = 512 << 10
	for name, lose := range map[string]func(*Index){
		"to another push":     func(b *Index) { b.Reserve(half) },
		"to a smaller budget": func(b *Index) { b.setBudget(2*half, 0) },
	} {
		d, _ := openStepFS(t)
		d.Index.Reserve(2 * half) // stands for two deleted images
		freed := 0
		d.MakeRoom = func(int64) bool {
			if freed == 2 {
				return false
			}
			d.Index.Release(half)
			if freed++; freed == 1 {
				lose(d.Index)
			}
			return true
		}
		if !d.ReservePushed(half) || freed != 2 || d.ReservePushed(half) {
			t.Errorf("%s: %d images went, and there must be room for exactly one push", name, freed)
		}
	}
}

// TestPushedDuringRemoval pushes content while its old file is deleted. At each step of the one, the other runs if it can.
func TestPushedDuringRemoval(t *testing.T) {
	data := []byte("pushed again")
	g := content.Sum(data)
	for _, first := range []string{"removal", "push"} {
		t.Run(first, func(t *testing.T) {
			d, files := openStepFS(t)
			push := func() {
				if err := d.StoreDurably(g, data); err != nil {
					t.Error(err)
				}
			}
			push()
			d.Remove(Key{Digest: g})
			one, other := func() { d.RemoveFiles() }, push
			if first == "push" {
				one, other = other, one
			}
			done := false
			during := func(path string) {
				isLocked := len(d.names[g.Head()[0]]) > 0
				if path != d.Path(Key{Digest: g}) || done || isLocked {
					return
				}
				done = true
				other()
			}
			files.beforeRemove, files.afterRename = during, during
			one()
			if !done {
				done = true
				other()
			}
			checkHeld(t, d, g, data)
		})
	}
}

// TestPushedDuringCommit pushes content while a pulled file of it is committed, which was dropped because it is damaged.
func TestPushedDuringCommit(t *testing.T) {
	data := []byte("pulled and pushed")
	g := content.Sum(data)
	d, files := openStepFS(t)
	if err := d.StoreBytes(g, data, Kept); err != nil {
		t.Fatal(err)
	}
	files.beforeOpen = func(path string) error {
		files.beforeOpen = nil
		d.Remove(Key{Digest: g})
		if err := os.WriteFile(path, []byte("damaged and pushed"), 0o600); err != nil {
			t.Error(err)
		}
		return d.StoreDurably(g, data)
	}
	d.CommitOnce()
	if files.beforeOpen != nil {
		t.Fatal("nothing was committed")
	}
	checkHeld(t, d, g, data)
}

// TestFailedCommitKeepsPinned pulls content from a second registry that is pinned already. The disk fails while the second file
// is committed.
func TestFailedCommitKeepsPinned(t *testing.T) {
	data := []byte("pinned")
	g := content.Sum(data)
	fail := func(string) error { return syscall.ENOSPC }
	for name, prepare := range map[string]func(*stepFS){
		"sync": func(s *stepFS) { s.beforeOpen = fail }, "rename": func(s *stepFS) { s.beforeRename = fail },
	} {
		t.Run(name, func(t *testing.T) {
			d, files := openStepFS(t)
			d.Pin([]content.Digest{g})
			if err := d.StoreDurably(g, data); err != nil {
				t.Fatal(err)
			}
			path, err := d.WriteTemp(data)
			if err != nil {
				t.Fatal(err)
			}
			d.Index.add(Key{Digest: g}, int64(len(data)), 0, path, 0, Kept)
			prepare(files)
			d.CommitOnce()
			*files = stepFS{}
			if d.Writable() {
				t.Error("the failure was not noticed")
			}
			d.RemoveFiles()
			checkHeld(t, d, g, data)
			if _, err := os.Lstat(path); err == nil {
				t.Error("the second file is left")
			}
			if err := d.MakeDurable(t.Context(), g); err != nil || d.Sums().Used != int64(len(data)) {
				t.Errorf("%+v, %v", d.Sums(), err)
			}
		})
	}
}

// TestDamagedPullKeepsPinned pulls content from a second registry that is pinned already. The second file is damaged before it is
// committed, and two clients read it.
func TestDamagedPullKeepsPinned(t *testing.T) {
	data := []byte("pinned")
	for name, damage := range map[string]func(path string) error{
		"other bytes": func(path string) error { return os.WriteFile(path, []byte("broken"), 0o600) },
		"cut off":     func(path string) error { return os.Truncate(path, 1) },
		"missing":     os.Remove,
	} {
		for _, g := range []content.Digest{content.Sum(data), sha512Of(t, data)} {
			t.Run(name+" "+g.Algorithm(), func(t *testing.T) {
				d, _ := openStepFS(t)
				d.Pin([]content.Digest{g})
				if err := d.StoreDurably(g, data); err != nil {
					t.Fatal(err)
				}
				path, err := d.WriteTemp(data)
				if err != nil {
					t.Fatal(err)
				}
				d.Index.add(Key{Digest: g}, int64(len(data)), 0, path, 0, HotCopy)
				var readers []*StoredFile
				for range 2 {
					f, ok := d.Open(g)
					if !ok {
						t.Fatal("not stored")
					}
					readers = append(readers, f)
				}
				if err := damage(path); err != nil {
					t.Fatal(err)
				}
				if f, ok := d.Open(g); !ok || f.Close() != nil {
					t.Error("the pinned file is not served")
				}
				for _, f := range readers {
					f.DropDamaged(content.ErrCorrupt)
					_ = f.Close()
				}
				d.CommitOnce()
				checkHeld(t, d, g, data)
				if _, err := os.Lstat(path); err == nil {
					t.Error("the second file is left")
				}
				want := Sums{Used: 6, Budget: d.Sums().Budget, Configured: d.Sums().Configured, Pinned: 6, Entries: 1}
				if err := d.MakeDurable(t.Context(), g); err != nil || d.Sums() != want {
					t.Errorf("%+v, %v", d.Sums(), err)
				}
			})
		}
	}
}

func sha512Of(t *testing.T, data []byte) content.Digest {
	t.Helper()
	g, err := content.ParseDigest(fmt.Sprintf("sha512:%x", sha512.Sum512(data)))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// TestDamagedFileGoes reads a stored file that was damaged, whether it is pinned or not. The next pull must not find it.
func TestDamagedFileGoes(t *testing.T) {
	data := []byte("stored")
	g := content.Sum(data)
	for name, damage := range map[string]func(path string) error{
		"other bytes": func(path string) error { return os.WriteFile(path, []byte("broken"), 0o600) },
		"cut off":     func(path string) error { return os.Truncate(path, 1) },
		"missing":     os.Remove,
	} {
		for _, pins := range [][]content.Digest{nil, {g}} {
			d, _ := openStepFS(t)
			d.Pin(pins)
			if err := errors.Join(d.StoreDurably(g, data), damage(d.Path(Key{Digest: g}))); err != nil {
				t.Fatal(err)
			}
			if f, ok := d.Open(g); ok {
				if err := f.Each(t.Context(), func([]byte) error { return nil }); !IsReadError(err) {
					t.Errorf("%s: %v", name, err)
				}
				_ = f.Close()
			}
			d.RemoveFiles()
			if _, err := os.Lstat(d.Path(Key{Digest: g})); err == nil || d.Holds(g) || d.Damaged.Load() != 1 || d.Sums().Used != 0 {
				t.Errorf("%s, %d pins: stored: %t, %d damaged, %+v, %v", name, len(pins), d.Holds(g), d.Damaged.Load(), d.Sums(), err)
			}
		}
	}
}

// TestFailedOpenKeepsFile opens a pushed file while the disk gives errors. Once it works again, the file is there.
func TestFailedOpenKeepsFile(t *testing.T) {
	data := []byte("pushed")
	g := content.Sum(data)
	for _, fault := range []error{syscall.EIO, syscall.EACCES, syscall.EMFILE} {
		d, files := openStepFS(t)
		if err := d.StoreDurably(g, data); err != nil {
			t.Fatal(err)
		}
		files.beforeOpen = func(string) error { return fault }
		if _, ok := d.Open(g); ok {
			t.Error("opened")
		}
		files.beforeOpen = nil
		d.RemoveFiles()
		checkHeld(t, d, g, data)
		if d.Damaged.Load() != 0 {
			t.Errorf("%v: counted as damaged", fault)
		}
	}
}

// TestReplaceFileKeepsOld replaces a small file when the disk is full.
func TestReplaceFileKeepsOld(t *testing.T) {
	d, files := openStepFS(t)
	path := d.In("small")
	if err := d.ReplaceFile(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	files.beforeRename = func(string) error { return syscall.ENOSPC }
	if err := d.ReplaceFile(path, []byte("new")); !NoRoom(err) {
		t.Error(err)
	}
	if b, err := os.ReadFile(path); string(b) != "old" {
		t.Errorf("%q, %v", b, err)
	}
}

// TestFailedWriteLeavesNothing lets the sync or the rename of a new file fail, and looks for what is left of it.
func TestFailedWriteLeavesNothing(t *testing.T) {
	data, failed := []byte("data"), false
	fail := func(string) error { failed = true; return syscall.ENOSPC }
	for name, write := range map[string]func(*Store) error{
		"target":   func(d *Store) error { return d.NewUpload("id").SaveTarget(data) },
		"pushed":   func(d *Store) error { return d.StoreDurably(content.Sum(data), data) },
		"replaced": func(d *Store) error { return d.ReplaceFile(d.In("small"), data) },
		"probe":    func(d *Store) error { return d.tryWrite() },
		"pulled": func(d *Store) error {
			err := d.StoreBytes(content.Sum(data), data, Kept)
			d.CommitOnce()
			return errors.Join(err, d.Health())
		},
	} {
		for step, files := range map[string]stepFS{"sync": {beforeOpen: fail}, "rename": {beforeRename: fail}} {
			d, s := openStepFS(t)
			*s, failed = files, false
			err := write(d)
			*s = stepFS{}
			d.RemoveFiles()
			if left := d.list("tmp"); len(left) > 0 || (err != nil) != failed || failed && d.Sums().Used != 0 {
				t.Errorf("%s, %s fails: %v, %v, %+v", name, step, left, err, d.Sums())
			}
		}
	}
}

// TestMakeDurableAtOnce makes content durable while the commit loop does not run, for many clients at once.
func TestMakeDurableAtOnce(t *testing.T) {
	d, files := openStepFS(t)
	var renamed []string
	files.afterRename = func(name string) { renamed = append(renamed, name) }
	data := []byte(strings.Repeat("x", 1000))
	g := content.Sum(data)
	if err := d.StoreBytes(g, data, Kept); err != nil {
		t.Fatal(err)
	}
	answers := make(chan error)
	for range 20 {
		go func() { answers <- d.MakeDurable(t.Context(), g) }()
	}
	for range 20 {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
	checkHeld(t, d, g, data)
	if len(renamed) != 1 {
		t.Errorf("renamed: %v", renamed)
	}
}
