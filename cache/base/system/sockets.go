//go:build linux || darwin

package system

import (
	"cmp"
	"syscall"

	"golang.org/x/sys/unix"
)

// setTCP sets an option of TCP for one socket.
func setTCP(socket syscall.RawConn, option, value int) error {
	var err error
	failed := socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value) })
	return cmp.Or(failed, err)
}
