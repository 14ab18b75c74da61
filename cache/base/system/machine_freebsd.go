package system

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Memory is how many bytes this machine has; 0: unknown.
func Memory() int64 {
	n, _ := unix.SysctlUint64("hw.physmem")
	return int64(n)
}

// LimitSilence does nothing: FreeBSD ends such a connection by itself, after some minutes.
func LimitSilence(syscall.RawConn, time.Duration) error { return nil }
