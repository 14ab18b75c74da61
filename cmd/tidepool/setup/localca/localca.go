// Package localca keeps a certificate authority in a directory, and the server certificates that it signed.
//
// The directory has ca.crt and ca.key, and for each server a directory with tls.crt and tls.key.
package localca

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Systems of Apple refuse certificates that are valid for more than 825 days.
const validity = 2 * 365 * 24 * time.Hour

// Issued is a server's certificate and the authority that signed it.
type Issued struct {
	Authority Pair     `json:"authority"`
	Server    Pair     `json:"server"`
	Hosts     []string `json:"hosts"` // in the server's certificate
}

// Issue returns the certificate for a server that clients reach by hosts, which are as Hosts returns them. The authority
// in dir signs it; there is a new one if dir has none. An existing certificate stays, unless renew is set. Its key stays
// even then, because clients may know the server by it.
func Issue(dir string, hosts []string, renew bool) (Issued, error) {
	return issueIn(dir, hosts, renew, false)
}

// Replace is Issue for a new certificate with a new key.
func Replace(dir string, hosts []string) (Issued, error) { return issueIn(dir, hosts, true, true) }

func issueIn(dir string, hosts []string, renew, newKey bool) (Issued, error) {
	own := filepath.Join(dir, DirName(hosts[0]))
	if err := os.MkdirAll(own, 0o700); err != nil {
		return Issued{}, unwritable(err)
	}
	unlock, err := lock(dir)
	if err != nil {
		return Issued{}, err
	}
	defer unlock()
	i := Issued{
		Authority: Pair{Cert: filepath.Join(dir, "ca.crt"), Key: filepath.Join(dir, "ca.key")},
		Server:    Pair{Cert: filepath.Join(own, "tls.crt"), Key: filepath.Join(own, "tls.key")},
	}
	ca, err := i.Authority.authority()
	if err != nil {
		return Issued{}, err
	}
	there, err := i.Server.exists()
	if err != nil && !renew {
		return Issued{}, fmt.Errorf("%w, or replace both with --renew", err)
	}
	if !there || renew {
		err := i.sign(ca, hosts, newKey)
		return i, err
	}
	if err := i.keep(hosts); err != nil {
		return Issued{}, fmt.Errorf("%s %w: replace it with --renew", i.Server.Cert, err)
	}
	return i, nil
}

// lock keeps other processes from creating an authority in dir at the same time.
func lock(dir string) (unlock func(), err error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := system.Lock(d); errors.Is(err, system.ErrLocked) {
		return nil, errors.Join(fmt.Errorf("another tidepool cert is writing to %s: try again", dir), d.Close())
	} // some file systems have no locks
	return func() { _ = d.Close() }, nil
}

// authority reads the authority, or creates it.
func (p *Pair) authority() (*access.Authority, error) {
	there, err := p.exists()
	if err != nil {
		return nil, err
	}
	var cert, key []byte
	if there {
		cert, key, err = p.read()
	} else {
		cert, key, err = access.MakeAuthority()
	}
	if err != nil {
		return nil, err
	}
	ca, err := access.NewAuthority(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s with the key %s: %w: move both away to have a new authority, which clients must then trust", p.Cert, p.Key, err)
	}
	p.Expires = ca.Until()
	if there {
		return ca, nil
	}
	return ca, p.write(cert, key)
}

// sign writes a new certificate for the server.
func (i *Issued) sign(ca *access.Authority, hosts []string, newKey bool) error {
	key, keyText, err := i.Server.signer(newKey)
	if err != nil {
		return err
	}
	c, err := ca.SignKey(key, hosts, validity)
	if err != nil {
		return err
	}
	i.Hosts, i.Server.Expires = hosts, c.Leaf.NotAfter
	authority, err := textfile.Read(i.Authority.Cert)
	if err != nil {
		return err
	}
	leaf := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]})
	return i.Server.write(append(leaf, authority...), keyText) // with the authority, so the server knows what its clients have to trust
}

// keep reads the server's certificate, and returns why it cannot be used for hosts.
func (i *Issued) keep(hosts []string) error {
	cert, key, err := i.Server.read()
	if err != nil {
		return fmt.Errorf("cannot be used: %w", err)
	}
	ca, err := textfile.Read(i.Authority.Cert)
	if err != nil {
		return fmt.Errorf("cannot be verified: %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("cannot be used: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	i.Hosts, i.Server.Expires = HostsOf(pair.Leaf, i.Server.Cert), pair.Leaf.NotAfter
	if time.Now().After(pair.Leaf.NotAfter) {
		return fmt.Errorf("expired at %s", pair.Leaf.NotAfter.Format(time.RFC3339))
	}
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
		return fmt.Errorf("is not valid by the authority %s: %w", i.Authority.Cert, err)
	}
	for _, host := range hosts {
		if !slices.Contains(i.Hosts, host) {
			return fmt.Errorf("is for %s, and not for %s", strings.Join(i.Hosts, ", "), host)
		}
	}
	return nil
}
