package disk

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// defaultShare is the disk budget if none is configured, in percent of the file system.
	defaultShare = 80
	// Whatever the budget is, a twentieth of the file system stays free, but no more than maxHeadroom. A full file system harms other programs.
	headroomShare = 20
	maxHeadroom   = 10 << 30
	// leastUsable is the part of the budget below which the disk counts as full, because other files take the space.
	leastUsable = 100 // a hundredth
	// reclaimTime is how long a file system may take to free the space of removed files. Some do so only at their next
	// commit. Until then the budget is not reduced again.
	reclaimTime = time.Minute

	// maxBytes caps the budget and all sizes that a file system reports, so that they can be added up and multiplied by a percentage anywhere.
	// Elastic file systems report 8 EiB, which is the largest int64.
	maxBytes = 1 << 55
	// A budget of unlimitedBytes or more comes from such a file system.
	unlimitedBytes = 1 << 54
)

// space returns the free and total bytes of the file system.
func (d *Store) space() (free, total int64, err error) {
	free, total, err = d.FS.Space(d.Root)
	return min(free, maxBytes), min(total, maxBytes), err
}

// adjustBudget adjusts the budget to the free space of the file system, less the headroom. It records whether other files leave nearly
// nothing. Before the scan has finished, the store's own files count as others.
func (d *Store) adjustBudget() {
	free, total, err := d.space()
	if err != nil {
		return
	}
	d.firstTotal.CompareAndSwap(0, total)
	d.lastTotal.Store(total)
	wanted := d.configured
	if wanted <= 0 {
		wanted = total / 100 * defaultShare
	}
	headroom := min(total/headroomShare, maxHeadroom)
	more := free - headroom
	now := d.Sums()
	mayChange := !time.Now().Before(d.reclaimUntil) || now.Used+more > now.Budget
	if mayChange && d.Index.setBudget(wanted, more) {
		d.reclaimUntil = time.Now().Add(reclaimTime)
	}
	wanted = min(wanted, total)
	usable := d.Sums().Budget
	isCrowdedOut := usable < min(wanted/leastUsable, maxHeadroom/5) || free < headroom/5 || d.Index.isShortOfSpace()
	var full error
	if d.Scanned.Load() && isCrowdedOut {
		full = fmt.Errorf("%w: other files leave only %d MiB of %d MiB for images; "+
			"remove some of them, or use a larger disk for %s", errCrowdedOut, usable>>20, wanted>>20, d.Root)
	}
	switch changed := d.record(&d.full, full); {
	case changed && full != nil:
		d.Log.Warn("new content is served without being stored", zap.Error(full))
	case changed:
		d.Log.Info("there is space for images again")
	}
}

func (d *Store) warnIfUnlimited() {
	if d.Sums().Budget >= unlimitedBytes {
		d.Log.Warn("the file system reports no real size, so nothing is ever evicted and the cache grows without limit: set disk to a size")
	}
}

// Remedy returns what gives the store more room. A larger budget helps only if the file system has the space.
func (d *Store) Remedy() string {
	d.Index.mu.Lock()
	isVolumeTheLimit := d.Index.budget < d.Index.configured
	d.Index.mu.Unlock()
	first := d.firstTotal.Load()
	switch {
	case isVolumeTheLimit:
		return "free space on the data volume or enlarge it"
	case d.configured > 0 && d.lastTotal.Load() > first+first/100:
		return "raise disk or, if that is a percentage, restart tidepool, because the volume has grown"
	}
	return "raise disk"
}

// OverBudget returns an *OverBudgetError.
func (d *Store) OverBudget() error {
	if d.PushRemedy != nil {
		return &OverBudgetError{Remedy: d.PushRemedy()}
	}
	return &OverBudgetError{Remedy: d.Remedy()}
}

// OverBudgetError is a content.ErrNoRoom that says what would make room.
type OverBudgetError struct {
	Remedy    string
	IsCeiling bool // the disk has room, but pushed content may not take it
}

func (*OverBudgetError) Error() string { return content.ErrNoRoom.Error() }
func (*OverBudgetError) Unwrap() error { return content.ErrNoRoom }
