package deployed

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// connection leads from a client's IP address to a server.
type connection struct {
	from string
	to   *Instance
}

// Send sends a request from an IP address to a server's client listener, and returns the whole response. If the connection fails or the body
// breaks off, the status is 0 and the body is the error.
func (l *Launcher) Send(from string, to *Instance, req *http.Request) *httptest.ResponseRecorder {
	got := httptest.NewRecorder()
	res, err := l.TransportTo(from, to).RoundTrip(req)
	if err == nil {
		got.Code = res.StatusCode
		maps.Copy(got.Header(), res.Header)
		_, err = io.Copy(got.Body, res.Body)
		_ = res.Body.Close() // it has been read
	}
	if err != nil {
		got.Code = 0
		got.Body.Reset()
		got.Body.WriteString(err.Error())
	}
	return got
}

// TransportTo returns the transport with which a client at an IP address reaches a server, whatever the host in the URL is.
func (l *Launcher) TransportTo(from string, to *Instance) *http.Transport {
	if known, ok := l.transports.Load(connection{from, to}); ok {
		return known.(*http.Transport)
	}
	address := to.Settings["listen"].(string)
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return l.DialFrom(from)(ctx, network, address)
	}
	t := &http.Transport{DialContext: dial, DisableCompression: true, IdleConnTimeout: 50 * time.Second}
	if access, _ := to.Settings["access"].(Settings); access["tls_cert"] != nil {
		pem, err := os.ReadFile(access["tls_cert"].(string))
		l.Must(err)
		t.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: Name}
		t.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem)
	}
	l.transports.Store(connection{from, to}, t)
	l.T.Cleanup(t.CloseIdleConnections)
	return t
}

// Relayed returns how often a member of a cluster in memory has asked another for blocks of a blob that several were receiving.
func (l *Launcher) Relayed() int64 { return l.relayed.Load() }

// peerWatcher is a feature that sees the requests of other members.
type peerWatcher struct {
	feature.Base
	*Launcher
	host *feature.Host
}

func (l *Launcher) watchPeers(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	return peerWatcher{Launcher: l, host: h}, nil
}

func (p peerWatcher) Start() error {
	next := p.host.Cluster.Server.Handler
	if p.WrapPeers != nil {
		next = p.WrapPeers(next)
	}
	p.host.Cluster.Server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/blocks" {
			p.relayed.Add(1)
		}
		next.ServeHTTP(w, r)
	})
	return nil
}
