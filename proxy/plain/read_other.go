//go:build !unix

package plain

import "net"

func discardInput(net.Conn) {}

type reader struct{}

func (reader) init(Conn) {}

// next waits for bytes of c and returns them in a buffer that the caller must put back.
func (reader) next(c Conn) (*[maxRequest]byte, int, error) {
	b := buffers.Get().(*[maxRequest]byte)
	n, err := c.Read(b[:])
	return b, n, err
}
