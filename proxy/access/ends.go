package access

import (
	"crypto/x509"
	"strings"
	"time"
)

// End is when something that clients or servers show ends.
type End struct {
	Name  string
	Until time.Time
	From  time.Time // when it became valid; zero: unknown
}

// TokenEnds returns the tokens for programs that end between two times.
func (g *Guard) TokenEnds(from, to time.Time) (all []End) {
	if g == nil {
		return nil
	}
	for _, t := range g.files.get().tokens {
		if t.Expires.After(from) && t.Expires.Before(to) { // one that never ends has the zero time
			all = append(all, End{Name: t.Name, From: t.Created, Until: t.Expires})
		}
	}
	return all
}

// CertificateEnds returns when the server's certificate and the authorities of clients' certificates end.
func (d *ListenerTLS) CertificateEnds() (all []End) {
	if d == nil {
		return nil
	}
	p, err := d.files.get()
	if err != nil {
		return nil
	}
	leaf := p.config.Certificates[0].Leaf
	all = append(all, endOf("access.tls_cert "+nameOf(leaf), leaf))
	for _, ca := range p.clientCAs {
		all = append(all, endOf("access.client_ca "+nameOf(ca), ca))
	}
	return all
}

func endOf(name string, c *x509.Certificate) End {
	return End{Name: name, From: c.NotBefore, Until: c.NotAfter}
}

func nameOf(c *x509.Certificate) string {
	if len(c.DNSNames) > 0 {
		return strings.Join(c.DNSNames[:min(len(c.DNSNames), 3)], ",")
	}
	return c.Subject.CommonName
}
