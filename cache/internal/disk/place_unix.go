//go:build unix

package disk

import (
	"io/fs"
	"syscall"
)

// isDeleted reports whether an open file has no name any more.
func isDeleted(fi fs.FileInfo) bool {
	stat, ok := fi.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 0
}
