//go:build unix

package metadata

import (
	"os"
	"syscall"
)

// duplicate returns another descriptor for the same open file.
func duplicate(f *os.File) (*os.File, error) {
	syscall.ForkLock.RLock() // so that no child process inherits it
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Dup(int(f.Fd()))
	if err != nil {
		return nil, os.NewSyscallError("dup", err)
	}
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), f.Name()), nil
}
