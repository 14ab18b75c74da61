package rig

import (
	"context"
	"errors"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Dial connects to an IP address from inside the namespace. A socket stays in the namespace that it was created in, so the thread only
// has to enter it briefly.
func (n *Namespace) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	runtime.LockOSThread()
	outer, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	defer outer.Close()
	inner, err := os.Open(n.path())
	if err == nil {
		err = errors.Join(unix.Setns(int(inner.Fd()), unix.CLONE_NEWNET), inner.Close())
	}
	if err == nil {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
	}
	if unix.Setns(int(outer.Fd()), unix.CLONE_NEWNET) == nil { // otherwise no other goroutine may get this thread
		runtime.UnlockOSThread()
	}
	return conn, err
}
