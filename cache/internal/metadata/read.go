package metadata

import (
	"errors"
	"os"
	"time"

	"go.etcd.io/bbolt"

	"github.com/tidepool-oci/tidepool/cache/system"
)

// bbolt ends a commit by writing its meta page under a lock that every transaction needs. If the file system is frozen by then, all reads
// would wait for the thaw, although the file is still readable. So a read that is overdue bypasses the lock by opening the file again.

// readPatience is how long a read waits before it tries the bypass.
const readPatience = time.Second

// view calls fn in a read transaction and returns its result. fn may be called twice, even after view has returned.
func view[T any](t *DB, fn func(*bbolt.Bucket) T) (v T, err error) {
	h := t.handle.Load()
	if h == nil {
		return v, errNoDatabase
	}
	answer := make(chan T, 2)
	done := make(chan error, 2)
	go h.read(done, func(tx *bbolt.Tx) error {
		if b := tx.Bucket(factsBucket); b != nil { // otherwise nothing was written yet
			answer <- fn(b)
		}
		return nil
	})
	err = t.await(h, done)
	select {
	case v = <-answer:
	default:
	}
	return v, err
}

// read sends the result of fn to done, at most twice. Errors of the bypass are dropped, so that it never gets the file replaced as damaged.
func (h *dbHandle) read(done chan<- error, fn func(*bbolt.Tx) error) {
	if h.overdueReads.Load() > 0 && h.bypass(fn) == nil {
		done <- nil
		return
	}
	watchdog := time.AfterFunc(readPatience, func() {
		h.overdueReads.Add(1)
		if h.bypass(fn) == nil {
			done <- nil
		}
	})
	err := recoverPanic(func() error { return h.db.View(fn) })
	if !watchdog.Stop() {
		h.overdueReads.Add(-1)
	}
	done <- err
}

// bypass calls fn with a second, read-only instance of the database. The first does not know about this reader, which is safe during one
// commit: that leaves the pages of the previous one intact. Any further commit waits in awaitBypass.
func (h *dbHandle) bypass(fn func(*bbolt.Tx) error) error {
	h.bypassing.Lock()
	defer h.bypassing.Unlock()
	if h.db.IsReadOnly() {
		return errors.ErrUnsupported // no commit can be in the way
	}
	mapped, err := h.opened.Stat()
	if err != nil {
		return err
	}
	// A duplicate descriptor shares the file's lock instead of waiting for it. bbolt downgrades that lock, so it is restored afterwards.
	reopen := func(string, int, os.FileMode) (*os.File, error) { return duplicate(h.opened) }
	defer func() { _ = system.Lock(h.opened) }() // the data directory has its own lock too
	return recoverPanic(func() error {
		db, err := bbolt.Open(h.opened.Name(), 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second, OpenFile: reopen})
		if err != nil {
			return err
		}
		defer func() { _ = db.Close() }() // nothing was written to it
		return db.View(func(tx *bbolt.Tx) error {
			if tx.Size() > mapped.Size() {
				return errors.New("the file has grown beyond what is mapped")
			}
			return fn(tx)
		})
	})
}

// awaitBypass waits for a running bypass, whose pages the next commit may reuse.
func (h *dbHandle) awaitBypass() {
	h.bypassing.Lock()
	defer h.bypassing.Unlock()
}
