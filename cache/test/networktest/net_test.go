package networktest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// echo returns a connection from the host a to a server at b:1 that sends back what it gets.
func echo(t *testing.T, n *Net) net.Conn {
	l, err := n.Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = io.Copy(c, c)
		}
	}()
	c, err := n.Dial(t.Context(), "a", "b:1")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestBytesWaitForACutToHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Net{Travel: time.Millisecond}
		c := echo(t, n)
		defer n.HangUp("a")
		n.Cut(Way{"b", "a"})
		time.AfterFunc(time.Minute, n.Heal)
		began := time.Now()
		_, _ = c.Write([]byte("x"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.Dial(ctx, "a", "b:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a dial across the cut: %v", err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil || time.Since(began) != time.Minute+n.Travel {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestConnectionsEnd(t *testing.T) {
	for name, end := range map[string]func(*Net){
		"hang up": func(n *Net) { n.HangUp("b") },
		"drop":    func(n *Net) { n.Drop("b:1") },
		"power":   func(n *Net) { n.Power("b", false); n.Power("b", true) },
		"cut":     func(n *Net) { n.Cut(Way{"b", "a"}); n.BreakCut() },
	} {
		for _, travel := range []time.Duration{0, time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				n := &Net{Travel: travel}
				c := echo(t, n)
				end(n)
				if _, err := c.Read(make([]byte, 1)); err == nil || len(n.streams) > 0 {
					t.Errorf("%s, %v: %v, %d streams", name, travel, err, len(n.streams))
				}
			})
		}
	}
}

func TestClosingTLSNeverWaitsForTheOtherEnd(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}, InsecureSkipVerify: true}
	synctest.Test(t, func(t *testing.T) {
		_, client, server := new(Net).connect(Way{"a", "b"}, nil)
		var ends sync.WaitGroup
		for i, c := range []*tls.Conn{tls.Client(client, config), tls.Server(server, config)} {
			ends.Go(func() {
				if err := c.Handshake(); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Duration(i) * time.Minute) // so the server is not reading when the client closes
				began := time.Now()
				_ = c.Close()
				if took := time.Since(began); took > 0 {
					t.Errorf("closing took %v, want no time", took)
				}
			})
		}
		ends.Wait()
	})
}

func TestAddresses(t *testing.T) {
	var n Net
	l, err := n.Listen("b:1")
	if _, again := n.Listen("b:1"); err != nil || again == nil {
		t.Fatalf("%v, and a second time %v", err, again)
	}
	_ = l.Close()
	if _, err := n.Dial(t.Context(), "a", "b:1"); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a dial after Close: %v", err)
	}
	if _, err := n.Listen("b:1"); err != nil {
		t.Error(err)
	}
}
