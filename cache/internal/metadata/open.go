package metadata

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	"go.uber.org/zap"
)

const (
	// maxResets is how often a process replaces a damaged database before it continues without one.
	maxResets = 3
	// compactSize is the size in bytes from which a mostly empty database is copied to a smaller file. bbolt never
	// shrinks its file.
	compactSize = 64 << 20
	// unsyncedFreelist is the value in bbolt's meta pages if the list of free pages was not written.
	unsyncedFreelist = math.MaxUint64
	boltMagic        = 0xED0CDAED
)

// open opens the database, or creates a new one if that is not possible.
func (t *DB) open() {
	t.opening.Lock()
	defer t.opening.Unlock()
	for t.handle.Load() == nil && t.resets <= maxResets {
		h, err := t.openFile(false)
		if errors.Is(err, syscall.EROFS) {
			h, err = t.openFile(true)
		}
		switch {
		case err == nil:
			h.file, _ = os.Lstat(t.path) // it only serves a warning
			t.handle.Store(h)
			t.openError = ""
		case damaged(err):
			t.setAside(err)
		default:
			t.lastError.Store(&err)
			if text := err.Error(); text != t.openError { // a file system without locks gives the same error each time
				t.log.Warn("metadata is kept in memory only for now", zap.Error(err))
				t.openError = text
			}
			return
		}
	}
}

// closeIfWritableAgain closes a database that was opened on a read-only file system, once that has been remounted.
func (t *DB) closeIfWritableAgain() {
	open := t.handle.Load()
	if open == nil || !open.db.IsReadOnly() {
		return
	}
	file, err := os.OpenFile(t.path, os.O_RDWR, 0)
	if err == nil && file.Close() == nil && t.handle.CompareAndSwap(open, nil) {
		_ = recoverPanic(open.db.Close) // Nothing was written to it.
	}
}

// setAside renames a database that cannot be used.
func (t *DB) setAside(err error) {
	t.resets++
	t.setAsideAt.Store(new(time.Now()))
	aside := t.path + ".bad"
	t.log.Warn("cannot read the metadata database; starting with an empty one",
		zap.String("as", aside), zap.Error(err))
	if err := errors.Join(os.RemoveAll(aside), os.Rename(t.path, aside)); err != nil {
		t.log.Warn("cannot move the corrupt metadata database aside", zap.Error(err))
	}
}

// openFile opens the file.
func (t *DB) openFile(readOnly bool) (h *dbHandle, err error) {
	err = recoverPanic(func() error {
		err := checkFile(t.path)
		if err == nil {
			h, err = openBolt(t.path, readOnly)
		}
		if err == nil {
			h, err = t.compact(h)
		}
		return err
	})
	return h, err
}

func openBolt(path string, readOnly bool) (h *dbHandle, err error) {
	h = &dbHandle{broken: make(chan struct{}), damage: make(chan error, 1)}
	open := func(name string, flag int, mode os.FileMode) (*os.File, error) {
		file, err := os.OpenFile(name, flag, mode)
		h.opened = file
		return file, err
	}
	// The list of free pages must be written, which is bbolt's default; see checkFile.
	h.db, err = bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout: time.Second, FreelistType: bbolt.FreelistMapType, ReadOnly: readOnly, OpenFile: open,
	})
	return h, err
}

// checkFile refuses a file that bbolt cannot open safely. This is anything but a regular file, and a database without
// its list of free pages. bbolt rebuilds that list in its own goroutine. If a page is damaged, that goroutine panics,
// and the panic cannot be recovered here.
func checkFile(path string) error {
	fi, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && !fi.Mode().IsRegular() {
		err = fmt.Errorf("%w: %s is not a regular file but %s", errCorrupt, path, fi.Mode())
	}
	if err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	// The first two pages are meta pages. A page has 1 KiB to 16 MiB. In a meta page the magic number is at offset 16,
	// and the list of free pages at 48.
	var b [56]byte
	for at := int64(0); at <= 16<<20; at = max(1<<10, 2*at) {
		n, _ := f.ReadAt(b[:], at)
		if n == len(b) && binary.LittleEndian.Uint32(b[16:]) == boltMagic &&
			binary.LittleEndian.Uint64(b[48:]) == unsyncedFreelist {
			return fmt.Errorf("%w: written by another program", errCorrupt)
		}
	}
	return nil
}

// compact copies a large and mostly empty database to a smaller file, and replaces the old one. If that fails, it changes
// nothing.
func (t *DB) compact(h *dbHandle) (*dbHandle, error) {
	db := h.db
	fi, err := os.Stat(t.path)
	free := int64(db.Stats().FreePageN) * int64(db.Info().PageSize)
	if err != nil || fi.Size() <= t.compactSize || free <= fi.Size()/2 || db.IsReadOnly() {
		return h, nil
	}
	path := t.path + ".new"
	_ = os.RemoveAll(path)
	defer func() { _ = os.RemoveAll(path) }() // if it does not replace the old one
	small, err := openBolt(path, false)
	if err != nil {
		return h, nil
	}
	small.db.NoSync = true // one sync at the end is enough
	const step = 1 << 20
	err = errors.Join(bbolt.Compact(small.db, db, step), small.db.Sync(), small.db.Close())
	if err == nil {
		err = os.Rename(path, t.path)
	}
	if err != nil {
		t.log.Warn("cannot compact the metadata database", zap.Error(err))
		return h, nil
	}
	_ = db.Close()
	return openBolt(t.path, false)
}
