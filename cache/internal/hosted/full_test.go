package hosted

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// fullDisk is a file system without space, until a file of the size of the reserve is removed.
type fullDisk struct {
	disk.OS
	full atomic.Bool
}

type fullFile struct {
	disk.File
	on *fullDisk
}

func (f fullFile) WriteAt(p []byte, off int64) (int, error) {
	if f.on.full.Load() {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(p, off)
}

func (d *fullDisk) OpenFile(name string, flag int, perm fs.FileMode) (disk.File, error) {
	f, err := d.OS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return fullFile{f, d}, nil
}

func (d *fullDisk) Remove(name string) error {
	if filepath.Base(name) == "reserve" {
		d.full.Store(false)
	}
	return d.OS.Remove(name)
}

// unreadable is a file system on which no file can be read.
type unreadable struct{ disk.OS }

type unreadableFile struct{ disk.File }

func (unreadableFile) Read([]byte) (int, error) { return 0, syscall.EIO }

func (d unreadable) OpenFile(name string, flag int, perm fs.FileMode) (disk.File, error) {
	f, err := d.OS.OpenFile(name, flag, perm)
	return unreadableFile{f}, err
}

// TestUnreadableRemovals deletes images while the record of earlier deletions cannot be read. All of them must count later.
func TestUnreadableRemovals(t *testing.T) {
	d, err := disk.OpenStore(t.TempDir(), 1<<30, disk.OS{}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	if err := d.FS.MkdirAll(d.In("pins"), 0o700); err != nil {
		t.Fatal(err)
	}
	at := time.Now()
	for i, files := range []disk.FS{disk.OS{}, unreadable{}, disk.OS{}} {
		d.FS = files
		r := loadRemovals(d, time.Now)
		for j := range 10 {
			if err := r.add(Removal{PushOwner, tagged("same"), at.Add(time.Duration(10*i + j))}); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.add(Removal{PushOwner, tagged(strconv.Itoa(i)), at}); err != nil {
			t.Fatal(err)
		}
		r.Compact()
	}
	if all := loadRemovals(d, time.Now).RemovedSince(time.Time{}); len(all) != 4 {
		t.Errorf("%+v", all)
	}
}

// TestDeleteOnFullDisk checks that a tag can be deleted when the disk is full, and that nothing can be pushed then.
func TestDeleteOnFullDisk(t *testing.T) {
	system := &fullDisk{}
	d, err := disk.OpenStore(t.TempDir(), 1<<30, system, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	s := Load(d, Options{Now: time.Now})
	var p Pin
	for r := rand.New(rand.NewPCG(5, 5)); p.Ref.Tag == ""; {
		p = randomPin(r, time.Now())
	}
	if _, err := s.Put(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	system.full.Store(true)
	other := p
	other.Ref.Tag = "another"
	if _, err := s.Put(t.Context(), other); err == nil {
		t.Error("a full disk takes a push")
	}
	kept := Pin{Ref: p.Ref.At(p.Manifest()), Owner: UnusedOwner, At: time.Now(), Parts: p.Contents(), Unused: Deleted}
	if _, err := s.Put(t.Context(), kept); err != nil {
		t.Errorf("what is deleted cannot be kept for a time: %v", err)
	}
	if was, err := s.UnpinOlder(PushOwner, p.Ref, time.Now()); !was || err != nil {
		t.Errorf("the tag cannot be deleted: %v, %v", was, err)
	}
	if _, ok := s.Pushed(p.Ref); ok || s.Has(content.Ref{}) {
		t.Error("it is still there")
	}
	system.full.Store(true) // there is no reserve any more
	if _, err := s.UnpinOlder(PushOwner, p.Ref, time.Now().Add(time.Hour)); err == nil {
		t.Error("a full disk records a deletion")
	}
	if _, err := s.Put(t.Context(), p); !errors.Is(err, ErrRemoved) {
		t.Errorf("the deletion before is forgotten: %v", err)
	}
}

// TestRemovalsOfEarlierVersions reads a record as released versions write it, and checks that it is continued in the same form.
func TestRemovalsOfEarlierVersions(t *testing.T) {
	d, err := disk.OpenStore(t.TempDir(), 1<<30, disk.OS{}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	at, digest := time.Unix(1_800_000_000, 5), content.Sum(nil)
	tag := content.Ref{Registry: "apps.corp", Repo: "team/app", Kind: content.KindManifest, Tag: "1.2"}
	text := "1800000000000000005\tpush\tapps.corp\tteam/app\t1.2\n1800000000000000005\tunused push\tapps.corp\tteam/app\t" + digest.String() + "\n"
	torn := "1800000000000000009\tpush\tapps.corp\tteam/app\t1.2" // of the tag 1.2.3
	if err := errors.Join(os.MkdirAll(d.In("pins"), 0o700), os.WriteFile(d.In("pins/removed"), []byte(text+torn), 0o600)); err != nil {
		t.Fatal(err)
	}
	r := loadRemovals(d, func() time.Time { return at })
	if !r.Removed(PushOwner, tag).Equal(at) || !r.Removed(UnusedOwner, tag.At(digest)).Equal(at) {
		t.Errorf("%+v", r.RemovedSince(time.Time{}))
	}
	if err := r.add(Removal{"operator", tag, at.Add(1)}); err != nil {
		t.Fatal(err)
	}
	got, _ := os.ReadFile(d.In("pins/removed"))
	want := text + "1800000000000000006\toperator\tapps.corp\tteam/app\t1.2\n"
	if !slices.Equal(slices.Sorted(strings.Lines(string(got))), slices.Sorted(strings.Lines(want))) {
		t.Errorf("the file has %q", got)
	}
}
