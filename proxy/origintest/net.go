package origintest

import (
	"context"
	"net"

	"github.com/tidepool-oci/tidepool/cache/test/networktest"
)

// Net is a network in memory: listeners by address, connections by net.Pipe, so that servers and clients can live in
// one testing/synctest bubble. The zero value is ready.
type Net struct{ net networktest.Net }

// Listen takes an address, "hub.test:80".
func (n *Net) Listen(addr string) (net.Listener, error) {
	l, err := n.net.Listen(addr)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// DialContext connects to an address that somebody listens on; else it is refused, as by a host that is up.
func (n *Net) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return n.net.Dial(ctx, "", addr)
}

// HangUp closes what listens on an address and ends its connections as a lost host does: nobody says goodbye.
func (n *Net) HangUp(addr string) { n.net.Drop(addr) }

// Pipe returns a listener and the function that connects to it, whatever the address.
func Pipe() (net.Listener, func(ctx context.Context, network, addr string) (net.Conn, error)) {
	n := new(Net)
	l, _ := n.Listen("pipe") // all addresses of a new network are free
	return l, func(ctx context.Context, network, _ string) (net.Conn, error) {
		return n.DialContext(ctx, network, "pipe")
	}
}
