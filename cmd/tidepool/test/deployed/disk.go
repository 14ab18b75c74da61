package deployed

import (
	"io/fs"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
)

// BreakableDisk is a file system for Environment.FS that a test can make fail.
type BreakableDisk struct {
	agingtest.SteadyDisk
	failure atomic.Uintptr
}

// Fail makes opening a file for writing fail with an error. 0 repairs the disk.
func (d *BreakableDisk) Fail(with syscall.Errno) { d.failure.Store(uintptr(with)) }

// OpenFile implements cache.FS.
func (d *BreakableDisk) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	if failure := d.failure.Load(); failure != 0 && flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.Errno(failure)}
	}
	return d.SteadyDisk.OpenFile(name, flag, perm)
}

// CheckInterval has the disk checked as often as a real one.
func (*BreakableDisk) CheckInterval() time.Duration { return 0 }
