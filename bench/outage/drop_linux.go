package main

import (
	"cmp"
	"syscall"

	"golang.org/x/sys/unix"
)

// dropIncoming attaches a filter that accepts no packet.
func dropIncoming(socket syscall.Conn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	filter := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	var failure error
	err = raw.Control(func(fd uintptr) {
		failure = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, filter)
	})
	return cmp.Or(err, failure)
}
