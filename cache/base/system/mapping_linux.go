package system

import "golang.org/x/sys/unix"

// ReleasePages makes the pages of a mapped file count no longer as this process's memory. The next access gets them from the
// kernel's cache, or from the disk. start must be that of a page, and the mapping must not change meanwhile.
func ReleasePages(start uintptr, size int64) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, uintptr(size), unix.MADV_DONTNEED) // only a hint
}
