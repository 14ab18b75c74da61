package membership_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// office issues certificates, like a site's own CA.
type office struct {
	t   *testing.T
	ca  *x509.Certificate
	key *ecdsa.PrivateKey
}

func newOffice(t *testing.T) *office {
	o := &office{t: t}
	o.ca, o.key = o.make(&x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, nil, nil)
	return o
}

func (o *office) make(template, by *x509.Certificate, with *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
	o.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		o.t.Fatal(err)
	}
	if by == nil {
		by, with = template, key
	}
	template.SerialNumber, template.NotBefore, template.NotAfter = big.NewInt(1), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, by, key.Public(), with)
	if err != nil {
		o.t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		o.t.Fatal(err)
	}
	return c, key
}

var forBoth = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}

// files writes a certificate for names into a directory.
func (o *office) files(dir string, uses []x509.ExtKeyUsage, names ...string) membership.TLSFiles {
	o.t.Helper()
	cert, key := o.make(&x509.Certificate{DNSNames: names, ExtKeyUsage: uses}, o.ca, o.key)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		o.t.Fatal(err)
	}
	p := membership.TLSFiles{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), CA: filepath.Join(dir, "ca")}
	for file, block := range map[string]pem.Block{
		p.Cert: {Type: "CERTIFICATE", Bytes: cert.Raw}, p.Key: {Type: "PRIVATE KEY", Bytes: der}, p.CA: {Type: "CERTIFICATE", Bytes: o.ca.Raw},
	} {
		if err := os.WriteFile(file, pem.EncodeToMemory(&block), 0o600); err != nil {
			o.t.Fatal(err)
		}
	}
	return p
}

func given(t *testing.T, name string, p membership.TLSFiles) *membership.Identity {
	t.Helper()
	id, err := membership.IdentifyBy(name, p)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestPapers checks that members with certificates from files accept each other by name, and no one else.
func TestPapers(t *testing.T) {
	site, elsewhere := newOffice(t), newOffice(t)
	a := given(t, "a", site.files(t.TempDir(), forBoth, "a", "a.corp.test"))
	b := given(t, "b", site.files(t.TempDir(), forBoth, "b"))
	seen, _, err := meet(t, a.Server(), b.Client("a"))
	if err != nil {
		t.Fatal(err)
	}
	if name, err := a.Member(&seen); name != "b" || err != nil {
		t.Errorf("%q, %v", name, err)
	}
	for name, pair := range map[string][2]*tls.Config{
		"another's certificate": {b.Server(), a.Client("c")},
		"another authority's":   {a.Server(), given(t, "b", elsewhere.files(t.TempDir(), forBoth, "b")).Client("a")},
		"made from a secret":    {a.Server(), identify(t, "b", "a secret of sixteen bytes").Client("a")},
	} {
		if _, _, err := meet(t, pair[0], pair[1]); err == nil {
			t.Errorf("%s is believed", name)
		}
	}
	for say, p := range map[string]membership.TLSFiles{
		"this member's name is":  site.files(t.TempDir(), forBoth, "b"),
		"no DNS name":            site.files(t.TempDir(), forBoth),
		"valid for servers":      site.files(t.TempDir(), forBoth[:1], "a"),
		"no such file":           {Cert: "/nowhere", Key: "/nowhere", CA: "/nowhere"},
		"is not valid in a cert": site.files(t.TempDir(), forBoth, "A B"),
	} {
		if _, err := membership.IdentifyBy("a", p); err == nil || !strings.Contains(err.Error(), say) {
			t.Errorf("%v, want %q", err, say)
		}
	}
}

// TestPapersAnew checks that replaced files are used if they are valid.
func TestPapersAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		p := newOffice(t).files(dir, forBoth, "a")
		id := given(t, "a", p)
		var complaints atomic.Int64
		go id.FollowTLSFiles(t.Context(), p, func(error) { complaints.Add(1) })
		before := id.Client("b").RootCAs
		if err := os.WriteFile(p.Cert, []byte("half of it"), 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		synctest.Wait() // the files are read at this moment too
		if complaints.Load() != 1 || !id.Client("b").RootCAs.Equal(before) {
			t.Errorf("%d complaints", complaints.Load())
		}
		newOffice(t).files(dir, forBoth, "a")
		time.Sleep(time.Minute)
		if complaints.Load() != 1 || id.Client("b").RootCAs.Equal(before) {
			t.Error("the new ones are not taken")
		}
	})
}

// TestPapersAnewAtOnce checks the same for files that are replaced before the first check for changes.
func TestPapersAnewAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		p := newOffice(t).files(dir, forBoth, "a")
		id := given(t, "a", p)
		before := id.Client("b").RootCAs
		newOffice(t).files(dir, forBoth, "a")
		go id.FollowTLSFiles(t.Context(), p, func(err error) { t.Error(err) })
		time.Sleep(time.Minute)
		synctest.Wait() // the files are read at this moment too, and are deleted with the test
		if id.Client("b").RootCAs.Equal(before) {
			t.Error("the new ones are not taken")
		}
	})
}
