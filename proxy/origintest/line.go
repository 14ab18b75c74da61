package origintest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Line is a slow line that connections share. It limits and counts what they receive. The zero value has no limit.
type Line struct {
	Rate  atomic.Int64 // bytes a second
	Bytes atomic.Int64 // that it has carried

	mu    sync.Mutex
	free  time.Time // when it has carried all bytes so far
	conns []net.Conn
}

// DialFunc makes connections.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dial returns a DialFunc whose connections go over the line.
func (l *Line) Dial(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.conns = append(l.conns, c)
		return lineConn{c, l}, nil
	}
}

// Cut closes all connections. New ones can be made at once.
func (l *Line) Cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.conns = nil
}

type lineConn struct {
	net.Conn
	line *Line
}

func (c lineConn) Read(p []byte) (int, error) {
	const packet = 4 << 10
	l, rate := c.line, c.line.Rate.Load()
	if rate > 0 {
		p = p[:min(len(p), packet)]
	}
	n, err := c.Conn.Read(p)
	l.Bytes.Add(int64(n))
	if rate > 0 {
		l.mu.Lock()
		l.free = system.Later(l.free, time.Now()).Add(time.Duration(n) * time.Second / time.Duration(rate))
		wait := time.Until(l.free)
		l.mu.Unlock()
		time.Sleep(wait)
	}
	return n, err
}
