package rig

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The names of the files that [WriteCertificate] writes.
const (
	CertFile = "tls.crt"
	KeyFile  = "tls.key"
)

var ca = sync.OnceValues(origintest.NewCA)

// Certificate returns the certificate for 127.0.0.1 that all servers of a run share.
var Certificate = sync.OnceValues(func() (tls.Certificate, error) {
	issuer, err := ca()
	if err != nil {
		return tls.Certificate{}, err
	}
	return issuer.Issue(time.Now().Add(24*time.Hour), "127.0.0.1")
})

// WriteCertificate writes [Certificate] and its key to a directory.
func WriteCertificate(dir string) error {
	cert, err := Certificate()
	if err != nil {
		return err
	}
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	return errors.Join(err, writeFile(dir, CertFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})),
		writeFile(dir, KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
}

// EnableTLS makes the registry listener serve [Certificate], and its client trust it.
func (s *Server) EnableTLS() error {
	issuer, err := ca()
	if err != nil {
		return err
	}
	s.hasTLS = true
	s.Flags = append(s.Flags, "--tls-cert", filepath.Join(s.Dir, CertFile), "--tls-key", filepath.Join(s.Dir, KeyFile))
	s.Registry.Transport.TLSClientConfig = &tls.Config{RootCAs: issuer.Pool()}
	return WriteCertificate(s.Dir)
}

// Scheme returns the prefix of a URL with or without TLS.
func Scheme(hasTLS bool) string {
	if hasTLS {
		return "https://"
	}
	return "http://"
}

func writeFile(dir, name string, data []byte) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name), data, 0o600)
}
