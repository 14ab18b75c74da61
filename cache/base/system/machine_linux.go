package system

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Memory is how many bytes this machine has; 0: unknown.
func Memory() int64 {
	var s unix.Sysinfo_t
	if unix.Sysinfo(&s) != nil {
		return 0
	}
	return product(uint64(s.Totalram), uint64(s.Unit))
}

// LimitSilence ends a connection when what it sent has not been acknowledged for so long.
func LimitSilence(socket syscall.RawConn, most time.Duration) error {
	return setTCP(socket, unix.TCP_USER_TIMEOUT, int(most.Milliseconds()))
}
