package disk

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Upload is the file of content that a client sends. Beside it, a small file says where the content belongs. So an upload
// survives a restart.
type Upload struct {
	disk     *Store
	path     string
	reserved int64 // bytes reserved in the index
	written  int64
	flushed  int64 // bytes that the kernel was told to write to the disk
}

const (
	// targetSuffix is added to the name of an upload's file for the name of the file with its target.
	targetSuffix = ".state"
	// maxTargetSize is far more than a target needs.
	maxTargetSize = 64 << 10
	// flushStep is how much is written before the kernel is told to write it to the disk. Without that, the sync at the
	// end of a large upload would take longer than clients wait.
	flushStep = 8 << 20
	// maxUnwritten is how much of an upload may wait to be written to the disk. Every disk does that in a few seconds.
	maxUnwritten = 512 << 20
)

// NewUpload returns an upload without a file. id must be safe as a file name.
func (d *Store) NewUpload(id string) *Upload {
	return &Upload{disk: d, path: filepath.Join(d.In("uploads"), id)}
}

// FindUploads calls found for the uploads of earlier processes, with the number of their bytes and when the last ones
// were written. It deletes those for which found returns an error.
func (d *Store) FindUploads(found func(id string, u *Upload, target []byte, size int64, used time.Time) error) {
	for _, f := range d.list("uploads") {
		id, isTarget := strings.CutSuffix(f.Name(), targetSuffix)
		u := d.NewUpload(id)
		if !isTarget {
			if _, err := d.FS.Lstat(u.path + targetSuffix); err != nil {
				d.Index.Unlink(u.path)
			}
			continue
		}
		target, err := d.ReadFile(u.path+targetSuffix, maxTargetSize)
		fi, err2 := f.Info()
		if err = cmp.Or(err, err2); err == nil {
			used := fi.ModTime()
			if fi, err := d.FS.Lstat(u.path); err == nil { // otherwise it has no bytes yet
				u.written, u.reserved, used = fi.Size(), fi.Size(), fi.ModTime()
				d.Index.Release(-u.reserved) // the file has this space already
			}
			err = found(id, u, target, u.written, used)
		}
		if err != nil {
			d.Log.Warn("removed an unfinished upload that cannot be used", zap.Error(err))
			u.Discard()
		}
	}
}

// SaveTarget writes where the content belongs. It is not synced.
func (u *Upload) SaveTarget(target []byte) error {
	tmp, err := u.disk.WriteTemp(target)
	if err == nil {
		if err = u.disk.RenameInto(tmp, u.path+targetSuffix); err != nil {
			u.disk.Index.Unlink(tmp)
		}
	}
	return u.disk.Failed(err)
}

// Open opens the file for writing, and creates it if necessary. SaveTarget has made the directory.
func (u *Upload) Open() (File, error) {
	defer u.disk.syncing()()
	f, err := u.disk.FS.OpenFile(u.path, os.O_CREATE|os.O_RDWR, 0o600)
	return f, u.disk.Failed(err)
}

// Write writes p at off. The error is content.ErrNoRoom if the disk budget or the disk is used up.
func (u *Upload) Write(f File, p []byte, off int64) error {
	end := off + int64(len(p))
	if need := end - u.reserved; need > 0 {
		if !u.disk.ReservePushed(need) {
			return u.disk.OverBudget()
		}
		u.reserved = end
	}
	defer u.disk.syncing()()
	if _, err := f.WriteAt(p, off); err != nil {
		u.disk.Failed(err)
		if NoRoom(err) {
			err = errors.Join(content.ErrNoRoom, err)
		}
		return err
	}
	if u.written = end; u.written-u.flushed >= flushStep {
		if d, ok := f.(system.Descriptor); ok {
			system.StartWriting(d, u.flushed, u.written-u.flushed, maxUnwritten)
		}
		u.flushed = u.written
	}
	return nil
}

// Store moves the file to its final place as the content g, which the caller has verified. When it has returned nil, the
// content survives a power failure.
func (u *Upload) Store(g content.Digest, size int64) error {
	reserved := u.reserved
	u.reserved = 0
	if err := u.disk.adopt(g, u.path, size, reserved); err != nil {
		return err
	}
	u.disk.Index.Unlink(u.path + targetSuffix)
	return nil
}

// Discard deletes the upload.
func (u *Upload) Discard() {
	u.disk.Index.Release(u.reserved)
	u.reserved = 0
	u.disk.Index.Unlink(u.path)
	u.disk.Index.Unlink(u.path + targetSuffix)
}

// ReservePushed reserves n bytes for pushed content. If there is no space, it takes that of unused content. It does so again if the space
// is gone before it is reserved: another push may take it, or a measurement of the file system from before it was freed.
func (d *Store) ReservePushed(n int64) bool {
	for !d.Index.Reserve(n) {
		if d.MakeRoom == nil || !d.MakeRoom(max(n, d.Index.Shortage(n))) {
			return false
		}
	}
	return true
}

// RemoveNow removes the content that is not pinned, and its files. It returns its size.
func (d *Store) RemoveNow(digests []content.Digest) (freed int64) {
	for _, g := range digests {
		k := Key{Digest: g}
		if !d.Holds(g) {
			continue
		}
		size := d.SizeOf(k)
		d.Index.Remove(k)
		if !d.Index.Has(k) {
			freed += size
			_ = d.removeFile(&Entry{key: k}) // the commit loop tries it too, and logs why it fails
		}
	}
	return freed
}

// StoreDurably stores verified content from memory. When it has returned nil, the content survives a power failure.
func (d *Store) StoreDurably(g content.Digest, data []byte) error {
	n := int64(len(data))
	if !d.ReservePushed(n) {
		return d.OverBudget()
	}
	path, err := d.writeReserved(data)
	if err != nil {
		return err
	}
	return d.adopt(g, path, n, n)
}

// adopt syncs a file, moves it to its final place and syncs the name. It replaces a file that is there, because that may
// not be verified yet. The reserved bytes are used up, or released.
func (d *Store) adopt(g content.Digest, path string, size, reserved int64) error {
	to := d.Path(Key{Digest: g})
	_, missing := d.FS.Lstat(filepath.Dir(to))
	err := d.SyncFile(path)
	unlock := d.lockName(g)
	if err == nil {
		err = d.RenameInto(path, to)
	}
	if err == nil {
		d.Index.add(Key{Digest: g}, size, reserved, "", 0, Kept)
	}
	unlock()
	if err != nil {
		d.Index.Release(reserved)
		d.Index.Unlink(path)
		return d.Failed(err)
	}
	if missing != nil {
		return d.Failed(d.SyncNames([]content.Digest{g}))
	}
	return d.Failed(d.SyncDir(filepath.Dir(to)))
}
