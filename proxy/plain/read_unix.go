//go:build unix

package plain

import (
	"errors"
	"io"
	"net"
	"syscall"
)

// A connection may wait long for its next request. reader takes a buffer only when there is something to read: a
// thousand waiting clients would hold 4 MiB.
type reader struct {
	raw    syscall.RawConn // nil: the connection is no socket
	try    func(fd uintptr) bool
	buffer *[maxRequest]byte
	n      int
	err    error
}

func (r *reader) init(c Conn) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		r.raw, r.try = raw, r.read
	}
}

// read reads from a socket that does not block. It returns false if nothing has arrived.
func (r *reader) read(fd uintptr) bool {
	r.buffer = buffers.Get().(*[maxRequest]byte)
	for {
		r.n, r.err = syscall.Read(int(fd), r.buffer[:])
		switch {
		case errors.Is(r.err, syscall.EINTR):
			continue
		case errors.Is(r.err, syscall.EAGAIN):
			buffers.Put(r.buffer)
			r.buffer = nil
			return false
		case r.err == nil && r.n == 0:
			r.err = io.EOF
		}
		return true
	}
}

// next waits for bytes of c and returns them in a buffer that the caller must put back.
func (r *reader) next(c Conn) (*[maxRequest]byte, int, error) {
	if r.raw == nil {
		b := buffers.Get().(*[maxRequest]byte)
		n, err := c.Read(b[:])
		return b, n, err
	}
	r.buffer, r.n, r.err = nil, 0, nil
	err := r.raw.Read(r.try)
	b := r.buffer
	r.buffer = nil
	if b == nil { // closed, or the time is over
		b = buffers.Get().(*[maxRequest]byte)
	}
	return b, r.n, errors.Join(err, r.err)
}

// discardInput drops what has arrived on a socket that is about to be closed, without waiting for more. Unread input would make the kernel
// reset the connection, and a slow client would lose the end of its response.
func discardInput(c net.Conn) {
	const maxReads = 64
	socket, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return
	}
	b := buffers.Get().(*[maxRequest]byte)
	defer buffers.Put(b)
	_ = raw.Control(func(fd uintptr) { // fails only if the socket is closed already
		for range maxReads {
			if n, _ := syscall.Read(int(fd), b[:]); n < len(b) {
				return
			}
		}
	})
}
