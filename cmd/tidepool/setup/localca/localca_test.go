package localca

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const day = 24 * time.Hour

// load returns the certificate of a pair, and fails if its key is not its own.
func load(t *testing.T, p Pair) *x509.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(p.Cert, p.Key)
	if err != nil {
		t.Fatal(err)
	}
	return pair.Leaf
}

func issue(t *testing.T, dir string, renew bool, hosts ...string) Issued {
	t.Helper()
	i, err := Issue(dir, hosts, renew)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func wantError(t *testing.T, dir, want string, hosts ...string) {
	t.Helper()
	if _, err := Issue(dir, hosts, false); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%v: %v, want an error with %q", hosts, err, want)
	}
}

func TestIssue(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "tls")
	hosts := []string{"tidepool.corp", "*.pool.corp", "10.0.0.7", "2001:db8::7"}
	i := issue(t, dir, false, hosts...)
	if !i.Authority.Created || !i.Server.Created {
		t.Errorf("%+v", i)
	}
	for file, want := range map[string]os.FileMode{i.Authority.Key: 0o600, i.Server.Key: 0o600, i.Authority.Cert: 0o644, i.Server.Cert: 0o644, dir: 0o700 | os.ModeDir} {
		if info, err := os.Stat(file); err != nil || info.Mode() != want {
			t.Errorf("%s: %v, %v, want %v", file, info.Mode(), err, want)
		}
	}
	ca, server := load(t, i.Authority), load(t, i.Server)
	if !ca.IsCA || !ca.MaxPathLenZero || ca.KeyUsage != x509.KeyUsageCertSign || len(ca.ExtKeyUsage) != 1 || ca.ExtKeyUsage[0] != x509.ExtKeyUsageServerAuth {
		t.Errorf("the authority may do more than sign certificates of servers: %+v", ca)
	}
	if server.IsCA || server.KeyUsage != x509.KeyUsageDigitalSignature || server.NotAfter.Sub(server.NotBefore) > 825*day {
		t.Errorf("%+v", server)
	}
	for _, c := range []*x509.Certificate{ca, server} {
		if key, ok := c.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
			t.Errorf("the key is %T", c.PublicKey)
		}
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	for host, valid := range map[string]bool{"tidepool.corp": true, "a.pool.corp": true, "10.0.0.7": true, "2001:db8::7": true, "other.corp": false, "10.0.0.8": false} {
		if _, err := server.Verify(x509.VerifyOptions{DNSName: host, Roots: roots}); (err == nil) != valid {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestSecondRun(t *testing.T) {
	dir := t.TempDir()
	first := issue(t, dir, false, "a.corp", "10.0.0.7")
	ca, server := load(t, first.Authority), load(t, first.Server)

	again := issue(t, dir, false, "a.corp")
	if again.Authority.Created || again.Server.Created || !load(t, again.Server).Equal(server) || len(again.Hosts) != 2 {
		t.Errorf("the certificate was replaced without being asked for: %+v", again)
	}
	wantError(t, dir, "is for a.corp, 10.0.0.7, and not for b.corp: replace it with --renew", "a.corp", "b.corp")
	if !load(t, first.Server).Equal(server) {
		t.Error("an error replaced the certificate")
	}

	renewed := issue(t, dir, true, "a.corp", "b.corp")
	if !renewed.Server.Created || renewed.Authority.Created || load(t, renewed.Server).Equal(server) || load(t, renewed.Server).VerifyHostname("b.corp") != nil {
		t.Errorf("%+v", renewed)
	}
	next := issue(t, dir, false, "*.corp")
	if next.Authority.Created || !load(t, next.Authority).Equal(ca) || load(t, next.Server).CheckSignatureFrom(ca) != nil {
		t.Errorf("the next host has another authority: %+v", next)
	}
}

func TestExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first := issue(t, dir, false, "a.corp")
		time.Sleep(validity + day)
		wantError(t, dir, "expired at 20", "a.corp")
		renewed := issue(t, dir, true, "a.corp")
		if left := time.Until(renewed.Server.Expires); left != validity || renewed.Authority != (Pair{first.Authority.Cert, first.Authority.Key, first.Authority.Expires, false}) {
			t.Errorf("valid for %v more, %+v", left, renewed)
		}
		time.Sleep(time.Until(first.Authority.Expires) - day)
		if last := issue(t, dir, true, "a.corp"); last.Server.Expires.After(last.Authority.Expires) {
			t.Errorf("the certificate is to outlive its authority: %+v", last)
		}
		time.Sleep(2 * day)
		if _, err := Issue(dir, []string{"a.corp"}, true); err == nil || !strings.Contains(err.Error(), "move both away") {
			t.Error(err)
		}
	})
}

// TestFilesOfOthers checks that nothing is written over files that do not belong together.
func TestFilesOfOthers(t *testing.T) {
	for name, want := range map[string]string{
		"ca.key": "without its certificate", "ca.crt": "without its key", "a.corp/tls.key": "without its certificate", "a.corp/tls.crt": "without its key",
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte("mine"), 0o600); err != nil {
			t.Fatal(err)
		}
		wantError(t, dir, want, "a.corp")
		if text, err := os.ReadFile(file); string(text) != "mine" {
			t.Errorf("%s: %q, %v", name, text, err)
		}
	}

	dir, other := t.TempDir(), t.TempDir()
	i, o := issue(t, dir, false, "a.corp"), issue(t, other, false, "a.corp")
	for _, files := range [][2]string{{o.Authority.Cert, i.Authority.Cert}, {o.Authority.Key, i.Authority.Key}} {
		if err := os.Rename(files[0], files[1]); err != nil {
			t.Fatal(err)
		}
	}
	wantError(t, dir, "is not valid by the authority", "a.corp")
	if err := os.Rename(o.Server.Key, i.Server.Key); err != nil {
		t.Fatal(err)
	}
	wantError(t, dir, "cannot be used", "a.corp")
}

func TestUnwritableDirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	wantError(t, filepath.Join(file, "tls"), "not a directory: name a directory that can be written to", "a.corp")
	if os.Geteuid() == 0 {
		return // root can write everywhere
	}
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o500); err != nil {
		t.Fatal(err)
	}
	wantError(t, dir, "permission denied: name a directory that can be written to", "a.corp")
}
