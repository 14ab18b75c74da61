// Package forwardproxy lets clients use the server as their HTTPS_PROXY, with a CA of its own.
package forwardproxy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

type service struct {
	feature.Base
	*feature.Host
	tunnels *proxy.Tunnels // nil: it is off
}

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	return &service{Host: h}, nil
}

// The files of the forward proxy's authority, in the data directory.
const (
	forwardCert = "forward-ca.crt"
	forwardKey  = "forward-ca.key"
)

// Start enables the forward proxy if it is configured. The data directory is locked by now.
func (s *service) Start() error {
	if !s.Config.Access.ForwardProxy {
		return nil
	}
	ca, err := openAuthority(s.Config.Data)
	if err != nil {
		return fmt.Errorf("the proxy's CA (--forward-proxy): %w", err)
	}
	s.tunnels = proxy.NewTunnels(ca.Certificate)
	s.Certificates = append(s.Certificates, access.End{Name: forwardCert, From: ca.From(), Until: ca.Until()})
	s.Log.Info("serving as HTTPS_PROXY for clients that trust its CA",
		zap.String("authority", filepath.Join(s.Config.Data, forwardCert)), zap.Time("until", ca.Until()))
	return nil
}

func (s *service) Serve(_ *feature.Live, r *feature.Routes) error {
	r.Proxy.Tunnels = s.tunnels
	return nil
}

// openAuthority reads the authority in a directory, or makes one.
func openAuthority(dir string) (*access.Authority, error) {
	certFile, keyFile := filepath.Join(dir, forwardCert), filepath.Join(dir, forwardKey)
	cert, err := os.ReadFile(certFile)
	key, noKey := os.ReadFile(keyFile)
	switch {
	case errors.Is(err, fs.ErrNotExist): // and so no client trusts it, even if a start was interrupted after writing the key
		if cert, key, err = access.MakeAuthority(); err == nil {
			err = errors.Join(system.ReplaceFile(keyFile, key, 0o600, nil), system.ReplaceFile(certFile, cert, 0o600, nil))
		}
	case err == nil && noKey != nil:
		err = fmt.Errorf("%w: put it back, or remove %s too: then both are created again, and clients must trust the new CA", noKey, certFile)
	}
	if err != nil {
		return nil, err
	}
	ca, err := access.NewAuthority(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s with the key %s: %w: replace both, or remove both to have them created again", certFile, keyFile, err)
	}
	return ca, nil
}
