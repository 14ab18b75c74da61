package scenario

import (
	"io/fs"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache"
)

// diskFS is the file system of the machine with a constant size. It does not sync, because that has no effect on a
// process that continues to run. It can be made full or slow.
type diskFS struct {
	full atomic.Bool  // every write fails
	slow atomic.Int64 // what every write takes, in nanoseconds
}

// steadyFS is a diskFS that never fails, so the server need not check it often.
type steadyFS struct{ diskFS }

func (*steadyFS) CheckInterval() time.Duration { return defaultTiming.StateEvery }

// OpenFile implements cache.FS.
func (d *diskFS) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	f, err := os.OpenFile(name, flag|unix.O_NOFOLLOW|unix.O_NONBLOCK, perm)
	if err != nil {
		return nil, err
	}
	if flag&(os.O_WRONLY|os.O_RDWR) == 0 {
		return f, nil
	}
	return &fillable{f, d}, nil
}

// fillable is a file that cannot be written while the disk is full.
type fillable struct {
	*os.File
	disk *diskFS
}

func (f *fillable) WriteAt(p []byte, off int64) (int, error) {
	time.Sleep(time.Duration(f.disk.slow.Load()))
	if f.disk.full.Load() {
		return 0, &fs.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
	}
	return f.File.WriteAt(p, off)
}

func (*diskFS) Rename(from, to string) error                { return os.Rename(from, to) }
func (*diskFS) Remove(name string) error                    { return os.RemoveAll(name) }
func (*diskFS) MkdirAll(dir string, perm fs.FileMode) error { return os.MkdirAll(dir, perm) }
func (*diskFS) ReadDir(dir string) ([]fs.DirEntry, error)   { return os.ReadDir(dir) }
func (*diskFS) Lstat(name string) (fs.FileInfo, error)      { return os.Lstat(name) }
func (*diskFS) SyncFS(cache.File) error                     { return nil }

// Space returns the size of a large disk, so that other files on the machine have no effect.
func (*diskFS) CheckInterval() time.Duration                { return 0 }
func (*diskFS) Space(string) (free, total int64, err error) { return 64 << 30, 100 << 30, nil }
