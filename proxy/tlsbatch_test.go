package proxy

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"
)

func connectedPair(t *testing.T) (*limitedConn, net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	server, err := Limit(l, 0, func(netip.Addr) bool { return false }, nil).Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return server.(*limitedConn), client
}

// Whether fewer or more bytes are written than were announced, all arrive in order.
func TestBatchesLoseNothing(t *testing.T) {
	want := make([]byte, 700_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for _, announced := range []int64{1, 100_000, 700_000, 1 << 30} {
		c, client := connectedPair(t)
		go func() {
			defer c.Close()
			c.beginBatch(announced)
			defer c.endBatch()
			for record := range slices.Chunk(want, recordSize+22) {
				_, _ = c.Write(record) // the client notices what is missing
			}
		}()
		if got, err := io.ReadAll(client); !bytes.Equal(got, want) || err != nil {
			t.Errorf("%d announced: got %d bytes and %v, want the %d that were written", announced, len(got), err, len(want))
		}
	}
}

// TLS must see the error itself, so that it writes nothing after the gap.
func TestBatchReportsAMissedDeadline(t *testing.T) {
	c, _ := connectedPair(t)
	c.beginBatch(batchSize)
	defer c.endBatch()
	_ = c.SetWriteDeadline(time.Unix(1, 0))
	if _, err := c.Write(make([]byte, batchSize)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, want a missed deadline", err)
	}
}

func TestBatchBuffersAreBoundedAndReturned(t *testing.T) {
	for range 2 {
		var conns [2 * maxBatching]limitedConn
		holders := 0
		for i := range conns {
			if conns[i].beginBatch(batchSize) {
				holders++
			}
		}
		for i := range conns {
			conns[i].endBatch()
		}
		if holders != maxBatching {
			t.Errorf("%d connections got a buffer, want %d", holders, maxBatching)
		}
	}
}
