//go:build linux || darwin

package system

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// setTCP sets an option of TCP for one socket.
func setTCP(socket syscall.RawConn, option, value int) error {
	var err error
	if e := socket.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value)
	}); e != nil {
		return e
	}
	return err
}
