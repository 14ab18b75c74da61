//go:build darwin || freebsd || (linux && portable)

package system

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Space is how many bytes of the file system that dir is on are free for this user, and how many it has; 0: it does not
// say.
func Space(dir string) (free, total int64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	available := max(int64(s.Bavail), 0) // FreeBSD's is negative where root has taken of what is kept for it
	return product(uint64(available), uint64(s.Bsize)), product(uint64(s.Blocks), uint64(s.Bsize)), nil
}

// SyncFS fails: sync(2) may return before all is written.
func SyncFS(Descriptor) error { return fmt.Errorf("syncfs: %w", errors.ErrUnsupported) }

// SyncData makes f durable.
func SyncData(f Descriptor) error { return f.Sync() }
