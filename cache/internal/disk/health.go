package disk

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"
)

const (
	// CheckInterval is how often the free space is checked, and whether a failed disk can be written again. After an
	// operator has freed space, it is used within this time. A statfs call costs almost nothing.
	CheckInterval = 10 * time.Second
	// reserveName is a file whose space is given up when the disk is full, because deleting needs a little space too.
	reserveName = "reserve"
	reserveSize = 1 << 20
	// ReserveRoom is the free space in which the whole reserve is written.
	ReserveRoom = 2 * reserveSize
)

// checkInterval returns the time between two checks of the disk.
func (d *Store) checkInterval() time.Duration { return max(CheckInterval, d.FS.CheckInterval()) }

// record sets one of the problems that Health reports. It reports whether there was an error before and is none now, or the reverse.
func (d *Store) record(problem *atomic.Pointer[error], err error) (changed bool) {
	now := &err
	if err == nil {
		now = nil
	}
	changed = (problem.Swap(now) == nil) != (now == nil)
	if d.Health() == nil {
		d.failedSince.Store(nil)
	} else {
		d.failedSince.CompareAndSwap(nil, new(time.Now()))
	}
	return changed
}

func load(problem *atomic.Pointer[error]) error {
	if err := problem.Load(); err != nil {
		return *err
	}
	return nil
}

// FailedSince returns since when Health reports an error; zero: it does not.
func (d *Store) FailedSince() time.Time {
	if since := d.failedSince.Load(); since != nil {
		return *since
	}
	return time.Time{}
}

// Failed records the error of a write, and returns it. Until a probe succeeds, nothing else is written, and blobs are passed
// through without being stored. Without an error it does nothing.
func (d *Store) Failed(err error) error {
	if err != nil && d.record(&d.writeError, err) && d.CheckPlace() == nil {
		d.Log.Warn("cannot write to the data directory: new content is served without being stored", zap.Error(err))
		if NoRoom(err) {
			d.Index.evictSome()
		}
	}
	return err
}

// probe tries to write to a disk that has failed, so that no client request has to.
func (d *Store) probe() {
	if d.CheckPlace() == nil && d.writeError.Load() != nil && d.record(&d.writeError, d.tryWrite()) {
		d.Log.Info("the data directory is writable again")
	}
}

// tryWrite does the steps that are necessary to store a file.
func (d *Store) tryWrite() error {
	if d.lock.Load() == nil { // the file system was read-only at the start
		if err := d.acquire(); err != nil {
			return err
		}
	}
	if err := errors.Join(d.makeDirs(), d.FS.Remove(d.In("CLEAN"))); err != nil {
		return err
	}
	path, err := d.WriteTemp(make([]byte, 4<<10))
	if err == nil {
		err = d.SyncFile(path)
	}
	d.Index.Unlink(path)
	if all := d.syncAll(); !errors.Is(all, errors.ErrUnsupported) {
		err = errors.Join(err, all)
	}
	return err
}

// Full reports whether other files leave nearly no space.
func (d *Store) Full() bool { return d.full.Load() != nil }

var errCrowdedOut = errors.New("the disk is full")

// IsFull reports whether an error of Health means a lack of space.
func IsFull(err error) bool { return errors.Is(err, errCrowdedOut) || NoRoom(err) }

// Health returns an error if the disk is full, hangs, is not in its place, or cannot be written.
func (d *Store) Health() error {
	if err := cmp.Or(d.Displaced(), d.Stalled()); err != nil {
		return err
	}
	if err := d.writeError.Load(); err != nil {
		return fmt.Errorf("cannot write to the data directory %s: %w", d.Root, *err)
	}
	return load(&d.full)
}

// HasRoom reports whether a small pushed image can be stored, without deleting pushed content that nothing uses.
func (d *Store) HasRoom() bool {
	d.Index.mu.Lock()
	defer d.Index.mu.Unlock()
	return d.Writable() && d.Index.budget-d.Index.fixed() > min(reserveSize, d.Index.configured/leastUsable)
}

// Retry calls write. If the disk is full, it calls it again with the space of the reserve.
func (d *Store) Retry(write func() error) error {
	err := write()
	if !NoRoom(err) || !d.exists(reserveName) {
		return err
	}
	if e := d.FS.Remove(d.In(reserveName)); e != nil {
		return errors.Join(err, e)
	}
	return write()
}

// KeepReserve writes the reserve, or on a nearly full disk a smaller one. It reports whether the whole one is there.
func (d *Store) KeepReserve() (whole bool) {
	have := int64(0)
	if fi, err := d.FS.Lstat(d.In(reserveName)); err == nil {
		have = fi.Size()
	}
	if have >= reserveSize {
		return true
	}
	free, _, err := d.space()
	size := min(reserveSize, free/2)
	if err != nil || size <= have {
		return err != nil // then nothing is known of the space, and nothing should be given up for it
	}
	if err := d.ReplaceFile(d.In(reserveName), make([]byte, size)); err != nil {
		d.Log.Debug("there is no reserve for a full disk", zap.Error(err))
		return !NoRoom(err)
	}
	return size == reserveSize
}

// IsSystemError reports whether err comes from the operating system.
func IsSystemError(err error) bool { return errors.As(err, new(syscall.Errno)) }

// NoRoom reports whether err means that there is no more space, no free inode, or that a quota is used up.
func NoRoom(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Exhausted reports whether err means that this process or the system has no more file descriptors or memory. The file
// itself may be good.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}
