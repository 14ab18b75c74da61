package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Clients may use tidepool as their HTTP proxy. Their requests look as they would to the registry, including the login
// for it. Tidepool never dials another host for them. If a client opens a tunnel (CONNECT) to the host of an upstream,
// tidepool itself ends the TLS connection in it. Requests in the tunnel are handled like requests with that Host
// header.

// Tunnels passes connections that began with CONNECT to an http.Server through a listener. So they have the same limits
// as other connections and end with the server.
type Tunnels struct {
	certificate func(host string) (*tls.Certificate, error)
	conns       chan net.Conn
	shut        chan struct{}
	once        sync.Once
}

// NewTunnels returns Tunnels that use certificate to get the TLS certificate for a host.
func NewTunnels(certificate func(host string) (*tls.Certificate, error)) *Tunnels {
	return &Tunnels{certificate: certificate, conns: make(chan net.Conn), shut: make(chan struct{})}
}

// Listener returns a listener for the TLS connections inside tunnels. After it is closed, new tunnels are refused.
func (t *Tunnels) Listener() net.Listener {
	return tls.NewListener(tunnelEnds{t}, &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: access.Protocols(),
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) { // also called for resumed sessions
			host := hello.Conn.(*tunnel).host
			if hello.ServerName != "" && !strings.EqualFold(hello.ServerName, host) {
				return nil, fmt.Errorf("a tunnel to %[2]s cannot be used for %[1]q", hello.ServerName, host)
			}
			return nil, nil
		},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return t.certificate(hello.Conn.(*tunnel).host)
		},
	})
}

// tunnelEnds is the listener under the TLS listener.
type tunnelEnds struct{ *Tunnels }

func (t tunnelEnds) Accept() (net.Conn, error) {
	select {
	case c := <-t.conns:
		return c, nil
	case <-t.shut:
		return nil, net.ErrClosed
	}
}

func (t tunnelEnds) Close() error {
	t.once.Do(func() { close(t.shut) })
	return nil
}

// Addr is only used in messages.
func (t tunnelEnds) Addr() net.Addr {
	return &net.UnixAddr{Net: "tcp", Name: "the end of tunnels (CONNECT)"}
}

// tunnel is a connection whose client believes that it is connected to target.
type tunnel struct {
	net.Conn
	target   string // in the form of the keys of Names.Forward
	host     string // target without a port
	registry string
	client   net.Addr    // the sender of CONNECT, or the client that a trusted proxy has named in it
	header   http.Header // of CONNECT, as proxyHeader returns it
	unread               // what the client sent before the response to CONNECT
}

func (t *tunnel) Read(p []byte) (int, error) { return t.readFrom(t.Conn, p) }

// RemoteAddr is not that of a proxy in between, which can neither read the requests in the tunnel nor name their client.
func (t *tunnel) RemoteAddr() net.Addr { return t.client }

// tunnelOf returns the tunnel of a request, or nil.
func tunnelOf(r *http.Request) *tunnel {
	c, ok := r.Context().Value(connKey{}).(tlsConn)
	if !ok {
		return nil
	}
	t, _ := c.NetConn().(*tunnel)
	return t
}

// target returns host in the form of the keys of Names.Forward: in lower case, with the port only if it is not the
// default.
func target(host, port string) string { return strings.TrimSuffix(strings.ToLower(host), ":"+port) }

// byRequestHost returns the upstream of the host that the client believes it is connected to; "": none.
func (n *Names) byRequestHost(r *http.Request) string {
	if t := tunnelOf(r); t != nil {
		return t.registry
	}
	if n.Forward != nil && r.URL.Host != "" {
		return n.Forward[target(r.URL.Host, "80")]
	}
	if registry := n.byHost(r.Host); registry != "" && r.Context().Value(ignoresHostsKey{}) == nil {
		return registry
	}
	return ""
}

type ignoresHostsKey struct{}

// IgnoringHosts wraps a Handler for requests that are meant for this server, even if Names.Hosts maps their Host header to an upstream.
// Their path selects the registry, and their credentials are for the Guard.
func IgnoringHosts(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), ignoresHostsKey{}, true)))
	})
}

var misdirected = errorKind{421, "UNSUPPORTED", refused} // RFC 9110, section 15.5.20

// forward handles proxy requests. If done is true, the request is finished, and err is the reason if it failed.
//
//go:noinline
func (h *Handler) forward(a *response) (done bool, err error) {
	if h.Tunnels == nil {
		return false, nil
	}
	r, to := a.r, a.r.URL.Host
	switch t := tunnelOf(r); {
	case t != nil && target(r.Host, "443") != t.target:
		return true, refuse(misdirected, "this is a tunnel to %s, and %q is not one of its names", t.host, short(r.Host))
	case t != nil:
		return false, nil
	case r.Method == http.MethodConnect && r.ContentLength != 0:
		return true, errBody // these bytes would be read twice, as the body and as the content of the tunnel
	case r.Method == http.MethodConnect:
		return true, h.openTunnel(a)
	case to != "" && (r.URL.Scheme != "http" || h.Names.byRequestHost(r) == ""):
		return true, noProxy(to)
	}
	return false, nil
}

func noProxy(to string) error {
	return refuse(denied, "%q is not an upstream of this tidepool, which is a proxy for upstreams only: "+
		"add the host to the client's NO_PROXY, or add it under upstreams in tidepool's configuration", short(to))
}

// openTunnel turns the connection of a into a tunnel.
func (h *Handler) openTunnel(a *response) error {
	t := &tunnel{target: target(a.r.URL.Host, "443"), header: proxyHeader(a.r)}
	if t.registry = h.Names.Forward[t.target]; t.registry == "" {
		return noProxy(a.r.URL.Host)
	}
	t.host = t.target
	if host, _, err := net.SplitHostPort(t.target); err == nil {
		t.host = host
	}
	t.host = strings.Trim(t.host, "[]") // remove the brackets of an IPv6 address
	conn, buffered, err := http.NewResponseController(a.w).Hijack()
	if err != nil {
		return err
	}
	a.headerSent, a.headerTime, a.status = true, time.Now(), http.StatusOK
	early, _ := buffered.Reader.Peek(buffered.Reader.Buffered())
	t.Conn, t.rest = conn, slices.Clone(early)
	t.client = conn.RemoteAddr()
	if client, err := netip.ParseAddrPort(a.r.RemoteAddr); err == nil {
		t.client = net.TCPAddrFromAddrPort(client)
	}
	return h.Tunnels.enter(t)
}

// enter responds to CONNECT and passes c to the listener. It closes c if the listener is closed.
func (t *Tunnels) enter(c *tunnel) error {
	_ = c.SetWriteDeadline(time.Now().Add(headerTimeout)) // one line always fits into an empty send buffer
	_, err := c.Write([]byte("HTTP/1.1 200 Connection established\r\n\r\n"))
	if err == nil {
		err = c.SetWriteDeadline(time.Time{})
	}
	if err != nil {
		_ = c.Close()
		return err
	}
	select {
	case t.conns <- c:
		return nil
	case <-t.shut:
		return c.Close()
	}
}
