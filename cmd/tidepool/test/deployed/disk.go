package deployed

import (
	"io/fs"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/disktest"
)

// BreakableDisk is a file system for Environment.FS that a test can make fail.
type BreakableDisk struct {
	disktest.Steady
	failure atomic.Uintptr
}

// Fail makes opening a file for writing fail with an error. 0 repairs the disk.
func (d *BreakableDisk) Fail(with syscall.Errno) { d.failure.Store(uintptr(with)) }

// OpenFile implements cache.FS.
func (d *BreakableDisk) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	if failure := d.failure.Load(); failure != 0 && flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.Errno(failure)}
	}
	return d.Steady.OpenFile(name, flag, perm)
}
