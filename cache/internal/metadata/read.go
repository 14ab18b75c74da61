package metadata

import (
	"errors"
	"os"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// bbolt ends a commit by writing its meta page under a lock that every transaction needs. If the file system is frozen by then, all reads
// would wait for the thaw, although the file is still readable. So a read that is overdue bypasses the lock by opening the file again.

// readPatience is how long a read waits for its transaction to begin before it tries the bypass.
const readPatience = time.Second

// view calls fn in a read transaction and returns its result.
func view[T any](t *DB, fn func(*bbolt.Bucket) T) (v T, err error) {
	h := t.handle.Load()
	if h == nil {
		return v, errNoDatabase
	}
	answer := make(chan T, 1)
	done := make(chan error, 2) // fn's result, and a failure to begin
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

// read calls fn in whichever transaction begins first. It sends the result before that ends, because ending needs the same lock.
func (h *dbHandle) read(done chan<- error, fn func(*bbolt.Tx) error) {
	var hasBegun atomic.Bool
	readOnce := func(tx *bbolt.Tx) error {
		if hasBegun.CompareAndSwap(false, true) {
			done <- recoverPanic(func() error { return fn(tx) })
		}
		return nil
	}
	if h.overdueReads.Load() > 0 && h.bypass(readOnce) == nil {
		return
	}
	watchdog := time.AfterFunc(readPatience, func() {
		h.overdueReads.Add(1)
		_ = h.bypass(readOnce) // if it fails, the read keeps waiting
	})
	var tx *bbolt.Tx
	err := recoverPanic(func() (err error) {
		tx, err = h.db.Begin(false)
		return err
	})
	if !watchdog.Stop() {
		h.overdueReads.Add(-1)
	}
	if damaged(err) {
		select {
		case h.damage <- err:
		default:
		}
	}
	if err != nil {
		done <- err
		return
	}
	_ = readOnce(tx)
	_ = recoverPanic(tx.Rollback) // it has changed nothing
}

// bypass calls fn with a second, read-only instance of the database. The first does not know about this reader, which is safe during one
// commit: that leaves the pages of the previous one intact. Any further commit waits in awaitBypass.
func (h *dbHandle) bypass(fn func(*bbolt.Tx) error) error {
	h.bypassing.Lock()
	defer h.bypassing.Unlock()
	if h.db.IsReadOnly() || h.overdueReads.Load() == 0 {
		return errors.New("no commit is in the way")
	}
	mapped, err := h.opened.Stat()
	if err != nil {
		return err
	}
	if mapped.Size() == 0 {
		return errNoDatabase // bbolt would initialize it, even when read-only
	}
	// A duplicate descriptor shares the file's lock instead of waiting for it. bbolt downgrades that lock, so it is restored afterwards.
	reopen := func(string, int, os.FileMode) (*os.File, error) { return duplicate(h.opened) }
	defer h.restoreFileLock()
	return recoverPanic(func() error {
		db, err := bbolt.Open(h.opened.Name(), 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second, OpenFile: reopen})
		if err != nil {
			return err
		}
		err = db.View(func(tx *bbolt.Tx) error {
			if tx.Size() > mapped.Size() {
				return errors.New("the file has grown beyond what is mapped")
			}
			return fn(tx)
		})
		return errors.Join(err, db.Close()) // not deferred, because it may hang after a panic
	})
}

// awaitBypass waits for a running bypass, whose pages the next commit may reuse.
func (h *dbHandle) awaitBypass() {
	h.bypassing.Lock()
	defer h.bypassing.Unlock()
	if h.lostFileLock {
		h.restoreFileLock()
	}
}

func (h *dbHandle) restoreFileLock() { h.lostFileLock = system.Lock(h.opened) != nil }
