package main

import (
	"errors"
	"net"
	"sync"
	"syscall"
)

// lossyListener is a TCP listener whose sockets can be made to drop every packet, as a firewall would. That needs no privileges.
type lossyListener struct {
	net.Listener
	accepted sync.Map // of syscall.Conn
}

func (l *lossyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.accepted.Store(c, true)
	}
	return c, err
}

func (l *lossyListener) dropPackets() error {
	err := dropIncoming(l.Listener.(syscall.Conn))
	for c := range l.accepted.Range {
		if failure := dropIncoming(c.(syscall.Conn)); !errors.Is(failure, net.ErrClosed) {
			err = errors.Join(err, failure)
		}
	}
	return err
}
