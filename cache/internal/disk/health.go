package disk

import (
	"cmp"
	"container/list"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"
)

const (
	// CheckInterval is how often the free space is checked, and whether a failed disk can be written again. After an
	// operator has freed space, it is used within this time. A statfs call costs almost nothing.
	CheckInterval = 10 * time.Second
	// defaultShare is the disk budget if none is configured, in percent of the file system.
	defaultShare = 80
	// minFreeShare is the part of the file system that stays free, whatever the budget is. A full file system harms
	// other programs too.
	minFreeShare = 20 // a twentieth: 5 %
	// leastUsable is the part of the budget below which the disk counts as full, because other files take the space.
	leastUsable = 100 // a hundredth
	// reclaimTime is how long a file system may take to free the space of removed files. Some do so only at their next
	// commit. Until then the budget is not reduced again.
	reclaimTime = time.Minute
	// reserveName is a file whose space is given up when the disk is full, because deleting needs a little space too.
	reserveName = "reserve"
	reserveSize = 1 << 20
	// ReserveRoom is the free space in which the whole reserve is written.
	ReserveRoom = 2 * reserveSize
)

// SteadyFS is a test's file system that neither fills up nor fails. It asks for fewer checks, so that months of virtual time pass quickly.
type SteadyFS interface {
	CheckInterval() time.Duration
}

// checkInterval returns the time between two checks of the disk.
func (d *Store) checkInterval() time.Duration {
	if fs, ok := d.FS.(SteadyFS); ok {
		return max(CheckInterval, fs.CheckInterval())
	}
	return CheckInterval
}

// adjustBudget adjusts the budget to the free space of the file system, of which the last 5 % are never used. It records whether
// other files leave nearly nothing. Before the scan has finished, the store's own files count as others.
func (d *Store) adjustBudget() {
	free, total, err := d.FS.Space(d.Root)
	if err != nil {
		return
	}
	wanted := d.configured
	if wanted <= 0 {
		wanted = total / 100 * defaultShare
	}
	more, now := free-total/minFreeShare, d.Sums()
	mayChange := !time.Now().Before(d.reclaimUntil) || now.Used+more > now.Budget
	if mayChange && d.Index.setBudget(wanted, more) {
		d.reclaimUntil = time.Now().Add(reclaimTime)
	}
	wanted = min(wanted, total)
	var full error
	if usable := d.Sums().Budget; d.Scanned.Load() && (usable < wanted/leastUsable || free < total/leastUsable || d.Index.isShortOfSpace()) {
		full = fmt.Errorf("the disk is full: other files leave only %d MiB of %d MiB for images; "+
			"remove some of them, or use a larger disk for %s", usable>>20, wanted>>20, d.Root)
	}
	switch changed := d.record(&d.full, full); {
	case changed && full != nil:
		d.Log.Warn("new content is served without being stored", zap.Error(full))
	case changed:
		d.Log.Info("there is space for images again")
	}
}

// record sets d.full, d.displaced or d.writeError. It reports whether there was an error before and is none now, or the reverse.
func (d *Store) record(problem *atomic.Pointer[error], err error) (changed bool) {
	now := &err
	if err == nil {
		now = nil
	}
	changed = (problem.Swap(now) == nil) != (now == nil)
	if d.writeError.Load() == nil && d.full.Load() == nil && d.displaced.Load() == nil {
		d.failedSince.Store(nil)
	} else {
		d.failedSince.CompareAndSwap(nil, new(time.Now()))
	}
	return changed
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
	if d.CheckPlace() == nil && !d.Writable() && d.record(&d.writeError, d.tryWrite()) {
		d.Log.Info("the data directory is writable again")
	}
}

// tryWrite does the steps that are necessary to store a file.
func (d *Store) tryWrite() error {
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

// stallTime is how long a write may take before the disk counts as hanging.
const stallTime = 20 * time.Second

// writes has the writes that are under way.
type writes struct {
	running atomic.Int64
	mu      sync.Mutex
	began   list.List // of time.Time, the oldest first
}

// writing records that a write begins. A frozen file system or a lost network disk returns no error: the write just never ends.
func (d *Store) writing() (done func()) {
	w := &d.writes
	w.running.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	write := w.began.PushBack(time.Now())
	return func() {
		w.running.Add(-1)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.began.Remove(write)
	}
}

// Stalled returns an error while a write has been under way for more than stallTime.
func (d *Store) Stalled() error {
	w := &d.writes
	if w.running.Load() == 0 {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if oldest := w.began.Front(); oldest != nil && time.Since(oldest.Value.(time.Time)) > stallTime {
		return fmt.Errorf("the disk is hung: a write to %s has not completed for %v", d.Root, time.Since(oldest.Value.(time.Time)).Round(time.Second))
	}
	return nil
}

// Health returns an error if the disk is full, hangs, is not in its place, or cannot be written.
func (d *Store) Health() error {
	if err := cmp.Or(d.Displaced(), d.Stalled()); err != nil {
		return err
	}
	if err := d.writeError.Load(); err != nil {
		return fmt.Errorf("cannot write to the data directory %s: %w", d.Root, *err)
	}
	if err := d.full.Load(); err != nil {
		return *err
	}
	return nil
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
	free, _, err := d.FS.Space(d.Root)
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
func IsSystemError(err error) bool {
	var number syscall.Errno
	return errors.As(err, &number)
}

// NoRoom reports whether err means that there is no more space, no free inode, or that a quota is used up.
func NoRoom(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Exhausted reports whether err means that this process or the system has no more file descriptors or memory. The file
// itself may be good.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}
