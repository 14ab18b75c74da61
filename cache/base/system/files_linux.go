//go:build !portable

package system

import (
	"cmp"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Space is how many bytes of the file system that dir is on are free for this user, and how many it has; 0: it does not
// say.
func Space(dir string) (free, total int64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	// Blocks are counted in f_frsize. f_bsize is how much to read at once, which over a network is far more.
	unit := uint64(cmp.Or(s.Frsize, s.Bsize))
	return product(s.Bavail, unit), product(s.Blocks, unit), nil
}

// SyncFS makes durable all that was written to the file system that f is on.
func SyncFS(f Descriptor) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }

// SyncData makes the bytes of f durable, and of what else is known of it only what they need.
func SyncData(f Descriptor) error {
	return os.NewSyscallError("fdatasync", unix.Fdatasync(int(f.Fd())))
}

// StartWriting makes the kernel begin to write n bytes of f from off on to the disk, so that a later sync has less to do. It
// waits only for what was begun more than most bytes before.
func StartWriting(f Descriptor, off, n, most int64) {
	_ = unix.SyncFileRange(int(f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE) // both are only hints
	if before := off - most; before >= 0 {
		_ = unix.SyncFileRange(int(f.Fd()), before, n, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
	}
}
