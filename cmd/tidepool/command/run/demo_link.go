package run

import (
	"net"
	"slices"
	"time"

	"golang.org/x/time/rate"
)

// linkBurst is the most that a link sends at once. It also lets a lone connection make up for a late timer, which would otherwise favor
// clients that open several.
const linkBurst = 64 << 10

// sharedLink is a listener whose connections share one bandwidth for all that they send.
type sharedLink struct {
	net.Listener
	bandwidth *rate.Limiter
}

func newSharedLink(l net.Listener, mbits rate.Limit) sharedLink {
	return sharedLink{l, rate.NewLimiter(mbits*1e6/8, linkBurst)}
}

func (l sharedLink) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return linkConn{c, l.bandwidth}, err
}

type linkConn struct {
	net.Conn
	bandwidth *rate.Limiter
}

func (c linkConn) Write(p []byte) (sent int, err error) {
	for chunk := range slices.Chunk(p, linkBurst) {
		time.Sleep(c.bandwidth.ReserveN(time.Now(), len(chunk)).Delay())
		n, err := c.Conn.Write(chunk)
		sent += n
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}
