package access

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

const (
	// Each machine has to be told once to trust the authority, so it must last as long as machines do.
	authorityValidity = 10 * 365 * 24 * time.Hour
	// Connections last minutes. If a key leaks from memory, it is of use for a day at most.
	leafValidity = 24 * time.Hour
	// The clocks of clients may be behind.
	maxClockSkew = time.Hour
)

// Authority signs TLS certificates for the hosts that clients reach through tidepool as their HTTP proxy. Only hosts
// from the configuration may be requested, because it keeps one certificate for each.
type Authority struct {
	cert *x509.Certificate
	key  any

	mu    sync.Mutex // guards certs
	certs map[string]*tls.Certificate
}

// MakeAuthority returns a new CA certificate and its key in PEM.
func MakeAuthority() (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, nil, err
	}
	ca := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "tidepool " + rand.Text()[:8]}, // clients may trust several authorities
		NotBefore: time.Now().Add(-maxClockSkew), NotAfter: time.Now().Add(authorityValidity),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, // a stolen key must not sign programs, mail or clients
	}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, &private.PublicKey, private)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), nil
}

// NewAuthority returns the Authority for a CA certificate and its key in PEM.
func NewAuthority(cert, key []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(textfile.PEM(cert), textfile.PEM(key))
	switch {
	case err != nil:
		return nil, err
	case !pair.Leaf.IsCA:
		return nil, errors.New("the certificate is not a CA certificate, so it cannot sign others")
	case time.Now().After(pair.Leaf.NotAfter):
		return nil, fmt.Errorf("the CA certificate expired at %s", pair.Leaf.NotAfter.Format(time.RFC3339))
	}
	return &Authority{cert: pair.Leaf, key: pair.PrivateKey, certs: map[string]*tls.Certificate{}}, nil
}

// From returns when the authority's certificate became valid.
func (a *Authority) From() time.Time { return a.cert.NotBefore }

// Until returns when the authority's certificate expires.
func (a *Authority) Until() time.Time { return a.cert.NotAfter }

// Certificate returns a certificate for a host name or an address. It is valid for at least half a day.
func (a *Authority) Certificate(host string) (*tls.Certificate, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.certs[host]; c != nil && time.Until(c.Leaf.NotAfter) > leafValidity/2 {
		return c, nil
	}
	c, err := a.Sign([]string{host}, leafValidity)
	if err != nil {
		return nil, fmt.Errorf("a certificate for %s: %w", host, err)
	}
	a.certs[host] = c
	return c, nil
}

// Sign returns a new certificate for a server that clients reach by these host names, wildcard names or addresses. It
// expires with the authority at the latest.
func (a *Authority) Sign(hosts []string, validity time.Duration) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	return a.SignKey(key, hosts, validity)
}

// SignKey is Sign for a key that the server has already.
func (a *Authority) SignKey(key crypto.Signer, hosts []string, validity time.Duration) (*tls.Certificate, error) {
	until := system.Earlier(time.Now().Add(validity), a.cert.NotAfter)
	leaf := &x509.Certificate{
		Subject: pkix.Name{CommonName: "tidepool"}, NotBefore: time.Now().Add(-maxClockSkew), NotAfter: until,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			leaf.IPAddresses = append(leaf.IPAddresses, ip)
		} else {
			leaf.DNSNames = append(leaf.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	if leaf, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{der, a.cert.Raw}, PrivateKey: key, Leaf: leaf}, nil
}
