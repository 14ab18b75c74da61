package sim

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/disktest"
)

// diskFaults are the faults of a member's disk. They outlive its process.
type diskFaults struct {
	full atomic.Bool
	// byQuota hides that the disk is full from statfs. The store then does not delete replaced images to make room, which the model forbids.
	byQuota    atomic.Bool
	frozen     atomic.Pointer[chan struct{}] // closed by the thaw; nil: writes complete
	freezes    atomic.Int64                  // how often it was frozen or thawed
	perFile    atomic.Int64                  // how many nanoseconds it takes to write a file
	perRemoval atomic.Int64                  // and to remove a pin
}

func (f *diskFaults) freeze() {
	f.freezes.Add(1)
	f.frozen.Store(new(make(chan struct{})))
}

func (f *diskFaults) thaw() {
	if thawed := f.frozen.Swap(nil); thawed != nil {
		f.freezes.Add(1)
		close(*thawed)
	}
}

func (f *diskFaults) works() bool { return !f.full.Load() && f.frozen.Load() == nil }

// faultyDisk applies diskFaults where a new file is created. The store holds no mutex there, so virtual time can advance meanwhile.
type faultyDisk struct {
	disktest.Steady
	faults *diskFaults
}

// OpenFile implements cache.FS.
func (d faultyDisk) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	dir := filepath.Base(filepath.Dir(name))
	if flag&os.O_CREATE == 0 || dir == "pins" {
		return d.Steady.OpenFile(name, flag, perm)
	}
	if d.faults.full.Load() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENOSPC}
	}
	if dir != "sha256" { // a download is created under a mutex
		if thawed := d.faults.frozen.Load(); thawed != nil {
			<-*thawed
		}
		time.Sleep(time.Duration(d.faults.perFile.Load()))
	}
	return d.Steady.OpenFile(name, flag, perm)
}

// Remove implements cache.FS.
func (d faultyDisk) Remove(name string) error {
	if filepath.Base(filepath.Dir(name)) == "pins" {
		time.Sleep(time.Duration(d.faults.perRemoval.Load()))
	}
	return d.Steady.Remove(name)
}

// Space implements cache.FS.
func (d faultyDisk) Space(string) (free, total int64, err error) {
	if d.faults.full.Load() && !d.faults.byQuota.Load() {
		return 0, 100 << 30, nil
	}
	return 64 << 30, 100 << 30, nil
}

var digestPattern = regexp.MustCompile(`sha256:[0-9a-f]{64}`)

// keptOn returns those of some blobs that a data directory has, with a record that protects them from eviction. It reads the files, so
// it does not depend on what the member believes.
func keptOn(dir string, blobs []content.Digest) map[content.Digest]bool {
	named := map[string]bool{}
	pins, _ := filepath.Glob(filepath.Join(dir, "store", "pins", "*.json")) // the patterns are valid
	sealed, _ := filepath.Glob(filepath.Join(dir, "store", "sealed", "*"))
	for _, path := range slices.Concat(pins, sealed) {
		text, _ := os.ReadFile(path) // a file that is gone protects nothing
		for _, d := range digestPattern.FindAll(text, -1) {
			named[string(d)] = true
		}
	}
	kept := map[content.Digest]bool{}
	for _, d := range blobs {
		if named[d.String()] {
			_, err := os.Lstat(filepath.Join(dir, "store", "blobs", "sha256", d.Hex()[:2], d.Hex()))
			kept[d] = err == nil
		}
	}
	return kept
}
