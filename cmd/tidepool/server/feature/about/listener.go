package about

import (
	"net"
	"net/http"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Listener is the document GET /api/v1/listener. It needs no permission, because a command that only pushes has none for the admin API.
type Listener struct {
	Schema int      `json:"schema"`
	IDs    []string `json:"ids"` // this server's, which its client listener also reveals

	// Only for requests from the server's own host.
	Listen  string `json:"listen,omitempty"`
	TLSCert string `json:"tls_cert,omitempty"`
}

func (s *service) listener(req *http.Request, l *feature.Live) Listener {
	doc := Listener{Schema: feature.Schema, IDs: s.IDs()}
	if !isFromThisHost(l.Guard, req) {
		return doc
	}
	doc.Listen = s.Addr.String()
	if files, hasTLS := l.Config.Files(); hasTLS {
		doc.TLSCert, _ = filepath.Abs(files.Cert) // fails only without a working directory, where the server could not read it either
	}
	return doc
}

// isFromThisHost is false for a request that a proxy on this host has relayed.
func isFromThisHost(g *access.Guard, req *http.Request) bool {
	client := g.AddressOf(req)
	own, isTCP := req.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return client.IsLoopback() || isTCP && client.IsValid() && own.IP.Equal(client.AsSlice())
}
