package disk

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// MakeDurable commits the content, without waiting for the commit loop, and verifies it.
func (d *Store) MakeDurable(ctx context.Context, g content.Digest) error {
	if e := d.Index.addReader(Key{Digest: g}, false); e != nil {
		d.commit(e, nil)
		d.Index.ReleaseReader(e)
	}
	h, ok := d.Open(g)
	if !ok {
		return content.ErrNotHeld
	}
	defer func() { _ = h.Close() }()
	err := h.Verify(ctx)
	if IsReadError(err) {
		return content.ErrNotHeld
	}
	return err
}

// SyncNames makes the names of committed files durable.
func (d *Store) SyncNames(digests []content.Digest) error {
	if len(digests) > fewFiles {
		if err := d.syncAll(); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	dirs := map[string]bool{}
	for _, g := range digests {
		dir := filepath.Dir(d.Path(Key{Digest: g}))
		dirs[dir], dirs[filepath.Dir(dir)] = true, true
	}
	for dir := range dirs {
		if err := d.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// syncAll makes all written data durable. The error is errors.ErrUnsupported if the system cannot sync a single file
// system. It needs a file that is open from the start to the stop, as LOCK is, because the kernel reports a failed write only to
// files that were open when it happened.
func (d *Store) syncAll() error {
	lock := d.lock.Load()
	if lock == nil {
		return errors.ErrUnsupported
	}
	return d.FS.SyncFS(lock)
}

// SyncDir syncs the entries of dir. Some file servers do not support that, which is not an error.
func (d *Store) SyncDir(dir string) error {
	defer d.syncing()()
	f, err := d.FS.OpenFile(dir, os.O_RDONLY|system.Directory, 0)
	if err != nil {
		return err
	}
	err = f.Sync()
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		err = nil
	}
	return errors.Join(err, f.Close())
}

// ReplaceFile writes and syncs a small file. Until that is done, path has what it had before.
func (d *Store) ReplaceFile(path string, data []byte) error {
	tmp, err := d.WriteTemp(data)
	if err != nil {
		return err
	}
	if err = d.SyncFile(tmp); err == nil {
		err = d.RenameInto(tmp, path)
	}
	if err != nil {
		d.Index.Unlink(tmp)
	}
	return err
}

// ReadFile returns the content of a small file, and at most limit bytes of it.
func (d *Store) ReadFile(path string, limit int64) ([]byte, error) {
	f, err := d.FS.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	fi, err := f.Stat()
	if err != nil || !fi.Mode().IsRegular() {
		return nil, errors.Join(err, errors.New("it is not a regular file"))
	}
	b := bytes.NewBuffer(make([]byte, 0, min(limit, fi.Size())+bytes.MinRead))
	_, err = b.ReadFrom(io.LimitReader(f, limit))
	return b.Bytes(), err
}
