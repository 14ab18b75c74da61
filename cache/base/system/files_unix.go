//go:build linux || darwin || freebsd

package system

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Serves reports whether a server runs on this system. The commands that ask one run everywhere.
const Serves = true

// Flags for os.OpenFile.
const (
	NoFollow  = unix.O_NOFOLLOW  // fail where the name is a symbolic link
	NonBlock  = unix.O_NONBLOCK  // do not wait for the other end of a pipe
	Directory = unix.O_DIRECTORY // fail where the name is no directory
)

// NoCoreFile makes a crash of this process write no memory to the disk: it may have secrets, and takes long.
func NoCoreFile() error {
	return os.NewSyscallError("setrlimit", syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}))
}

// Lock locks f until it is closed, or fails at once: with ErrLocked where another process has it locked, with another
// error where the file system has no locks.
func Lock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == unix.EWOULDBLOCK || err == unix.EACCES { // the latter of an SMB server
		return ErrLocked
	}
	return os.NewSyscallError("flock", err)
}

// Unlock unlocks f. Closing f alone would leave it locked while a child process that was just started still has f open.
func Unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// Allocated is how many bytes a file takes on disk, which are few where it is sparse.
func Allocated(fi fs.FileInfo) int64 {
	if s, ok := fi.Sys().(*syscall.Stat_t); ok {
		const block = 512 // the unit of st_blocks, whatever the file system's own
		return int64(s.Blocks) * block
	}
	return fi.Size()
}

// Owner is the user and the group that a file belongs to; ok: they are known.
func Owner(fi fs.FileInfo) (user, group int, ok bool) {
	s, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(s.Uid), int(s.Gid), true
}

// Look is the state of the file at path; the zero State where there is none. It follows links.
func Look(path string) State {
	var s unix.Stat_t
	if unix.Stat(path, &s) != nil {
		return State{}
	}
	return State{uint64(s.Dev), uint64(s.Ino), s.Size, s.Mtim.Nano(), s.Ctim.Nano()}
}
