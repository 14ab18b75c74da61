package main

import (
	"context"
	"net"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// far returns an address at which everything arrives as from a server that is a round trip away. The kernel can do the same with netem,
// where it has that.
func far(ctx context.Context, to string, roundTrip time.Duration) (string, error) {
	if roundTrip == 0 {
		return to, nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { _ = l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", to)
			if err != nil {
				_ = client.Close()
				continue
			}
			go carry(server, client, roundTrip/2, roundTrip) // a client sends nothing before its connection is accepted
			go carry(client, server, roundTrip/2, 0)
		}
	}()
	return l.Addr().String(), nil
}

// late is data on its way.
type late struct {
	data []byte
	at   time.Time // when it arrives
}

// carry copies what from sends. It arrives after a delay, the first of it after some more.
func carry(to, from net.Conn, delay, first time.Duration) {
	way := make(chan late, 4096) // more than a connection has on its way
	go func() {
		defer close(way)
		begin := time.Now().Add(first)
		for {
			data := make([]byte, 64<<10)
			n, err := from.Read(data)
			sent := time.Now()
			sent = system.Later(sent, begin)
			if n > 0 {
				way <- late{data[:n], sent.Add(delay)}
			}
			if err != nil {
				return
			}
		}
	}()
	for x := range way {
		time.Sleep(time.Until(x.at))
		if _, err := to.Write(x.data); err != nil {
			_ = from.Close()
		}
	}
	if c, ok := to.(interface{ CloseWrite() error }); ok {
		_ = c.CloseWrite()
	}
}
