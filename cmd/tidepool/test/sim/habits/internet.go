package habits

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const domain = ".registry.example"

// Internet serves any number of registries under their own names, with TLS and DNS. It works in memory and on real sockets.
type Internet struct {
	CAFile string // the certificate that clients have to trust

	registries sync.Map // *Registry by host
}

// NewInternet serves the ports 80 and 443 until the test ends. The listeners must get the connections to all LiveAddresses.
func NewInternet(t *testing.T, plain, secure net.Listener) *Internet {
	t.Helper()
	n := &Internet{CAFile: filepath.Join(t.TempDir(), "ca.pem")}
	ca, err := origintest.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := ca.Issue(time.Now().Add(20*24*time.Hour), append(wellKnownHosts(), "*"+domain)...)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.CAFile, ca.PEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	server := &http.Server{
		Handler:  http.HandlerFunc(n.serve),
		ErrorLog: log.New(io.Discard, "", 0), // faults are meant
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if secured, ok := c.(*tls.Conn); ok {
				c = secured.NetConn()
			}
			return context.WithValue(ctx, connectionKey{}, c)
		},
	}
	handshake := &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		conf := &tls.Config{Certificates: []tls.Certificate{certificate}, NextProtos: []string{"h2", "http/1.1"}}
		r := n.registryAt(hello.ServerName)
		if r.isHTTP1 {
			conf.NextProtos = nil
		}
		return conf, system.Sleep(t.Context(), r.handshakeDelay)
	}}
	go func() { _ = server.Serve(listener{plain}) }() // both run until they are closed
	go func() { _ = server.Serve(tls.NewListener(listener{secure}, handshake)) }()
	t.Cleanup(func() { _ = server.Close() })
	return n
}

// Add starts a registry with a habit. The name must be a single DNS label.
func (n *Internet) Add(name string, origin *origintest.Origin, h Habit) *Registry {
	return n.add(name+domain, origin, h)
}

func (n *Internet) add(host string, origin *origintest.Origin, h Habit) *Registry {
	r := &Registry{Origin: origin, Host: host, handler: origin}
	r.RequireToken(origintest.TokenServer{})
	r.Account(User, Password)
	if h.IsPrivate {
		r.Private()
	}
	h.Apply(r)
	n.registries.Store(r.Host, r)
	return r
}

// registryAt returns the registry of a host name or an alias. An unknown name has a registry without a Host.
func (n *Internet) registryAt(host string) *Registry {
	if _, own, isAlias := strings.Cut(host, "--"); isAlias {
		host = own
	}
	if r, ok := n.registries.Load(host); ok {
		return r.(*Registry)
	}
	return &Registry{handler: http.NotFoundHandler()}
}

func (n *Internet) serve(w http.ResponseWriter, req *http.Request) {
	r := n.registryAt(req.Host)
	r.connections.Store(req.Context().Value(connectionKey{}), true)
	r.handler.ServeHTTP(w, req)
}

type connectionKey struct{}

// connection is the server's end of a connection that the network may silently drop.
type connection struct {
	net.Conn
	isSilent atomic.Bool
}

func (c *connection) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if !c.isSilent.Load() {
			return n, err
		}
		if err != nil {
			return 0, err
		}
	}
}

func (c *connection) Write(p []byte) (int, error) {
	if c.isSilent.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &connection{Conn: c}, nil
}
