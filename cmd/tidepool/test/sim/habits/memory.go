package habits

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// failover is about how long a resolver takes to give up on its first nameserver.
const failover = 5*time.Second + 100*time.Millisecond

// Package net creates global channels at its first lookup. That must not happen in a testing/synctest bubble, or no other could use them.
func init() {
	offline := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	_, _ = offline.LookupHost(context.Background(), "none"+domain)
}

// Memory is an Internet on a network in memory, for virtual time.
type Memory struct {
	*Internet
	network *origintest.Net
}

// InMemory adds an Internet to a network.
func InMemory(t *testing.T, network *origintest.Net) Memory {
	t.Helper()
	listen := func(addr string) net.Listener {
		l, err := network.Listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	m := Memory{NewInternet(t, listen("internet:80"), listen("internet:443")), network}
	t.Cleanup(func() { network.HangUp("internet:443") })
	return m
}

// Dial connects to an address that Resolver has returned.
func (m Memory) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr)
	if a, _ := netip.ParseAddr(host); slices.Contains(DeadAddresses, a) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return m.network.DialContext(ctx, network, "internet:"+port)
}

// Resolver returns a resolver for the registries' names. It behaves the same whatever this host's resolv.conf says.
func (m Memory) Resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go m.serveDNS(server)
		return withoutDeadline{client}, nil
	}}
}

type withoutDeadline struct{ net.Conn }

func (withoutDeadline) SetDeadline(time.Time) error { return nil }

// serveDNS answers one query on a stream, where a message follows its length.
func (m Memory) serveDNS(c net.Conn) {
	defer c.Close()
	var length uint16
	if binary.Read(c, binary.BigEndian, &length) != nil {
		return
	}
	query := make([]byte, length)
	if _, err := io.ReadFull(c, query); err != nil {
		return
	}
	response, isFirstServerSilent := m.AnswerDNS(query)
	if isFirstServerSilent {
		time.Sleep(failover)
	}
	_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}
