package tunetest

import "golang.org/x/sys/unix"

// memoryDir returns a directory in memory that has room for the largest tests and can hold their scripts, or "". In a
// container, /dev/shm is usually too small and mounted with noexec.
func memoryDir() string {
	const dir, minFree = "/dev/shm", 3 << 30
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || unix.Access(dir, unix.W_OK) != nil || fs.Flags&unix.ST_NOEXEC != 0 || fs.Bavail*uint64(fs.Bsize) < minFree {
		return ""
	}
	return dir
}
