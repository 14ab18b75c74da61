package system

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Memory is how many bytes this machine has; 0: unknown.
func Memory() int64 {
	n, _ := unix.SysctlUint64("hw.memsize")
	return int64(n)
}

// LimitSilence ends a connection when what it sent has not been acknowledged for so long.
func LimitSilence(socket syscall.RawConn, most time.Duration) error {
	return setTCP(socket, unix.TCP_RXT_CONNDROPTIME, int(most.Seconds()))
}
