package scenario

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/hubtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// tlsLab has a private CA with its files.
type tlsLab struct {
	*testing.T
	ca                        *origintest.CA
	caFile, certFile, keyFile string
}

func newTLSLab(t *testing.T) *tlsLab {
	ca, err := origintest.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	l := &tlsLab{T: t, ca: ca}
	client := l.issue()
	key, err := x509.MarshalPKCS8PrivateKey(client.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	l.caFile = l.file(ca.PEM())
	l.certFile = l.file(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: client.Certificate[0]}))
	l.keyFile = l.file(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	return l
}

func (l *tlsLab) file(text []byte) string {
	name := filepath.Join(l.TempDir(), "file")
	if err := os.WriteFile(name, text, 0o600); err != nil {
		l.Fatal(err)
	}
	return name
}

func (l *tlsLab) issue() tls.Certificate {
	cert, err := l.ca.Issue(time.Now().Add(time.Hour), "127.0.0.1")
	if err != nil {
		l.Fatal(err)
	}
	return cert
}

// serve starts a server that offers some protocols and asks for a client certificate.
func (l *tlsLab) serve(h http.Handler, protocols ...string) string {
	s := httptest.NewUnstartedServer(h)
	s.EnableHTTP2, s.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{l.issue()}, ClientAuth: tls.RequestClientCert, NextProtos: protocols}
	s.StartTLS()
	l.Cleanup(s.Close)
	return s.URL
}

// proxy starts an https:// proxy for tunnels to loopback, and counts these.
func (l *tlsLab) proxy(tunnels *atomic.Int32, protocols ...string) string {
	return l.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tunnels.Add(1)
		if len(r.TLS.PeerCertificates) > 0 {
			l.Error("the proxy was sent the upstream's client certificate")
		}
		there, err := net.Dial("tcp", "127.0.0.1:"+r.URL.Port())
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer there.Close()
		here, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer here.Close()
		_, _ = io.WriteString(here, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(there, here)
			_ = there.Close()
		}()
		_, _ = io.Copy(here, there)
	}), protocols...)
}

// TestProxyHasItsOwnTLSSettings pulls through an https:// proxy.
func TestProxyHasItsOwnTLSSettings(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	l, o := newTLSLab(t), origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	var tunnels atomic.Int32
	start := func(t *testing.T, registry origintest.TLS, settings string, protocols ...string) *pool {
		return fill(t, plan{registries: map[string]string{"docker.io": origintest.ServeTLS(t, o, registry).URL},
			file: fmt.Sprintf("upstreams: {docker.io: {proxy: %q, %s}}", l.proxy(&tunnels, protocols...), settings)})
	}
	t.Run("a proxy that offers HTTP/2", func(t *testing.T) {
		start(t, origintest.TLS{CA: l.ca}, "ca_file: "+l.caFile, "h2", "http/1.1").pulls("1", img)
	})
	t.Run("the client certificate is for the registry", func(t *testing.T) {
		settings := fmt.Sprintf("ca_file: %s, cert_file: %s, key_file: %s", l.caFile, l.certFile, l.keyFile)
		start(t, origintest.TLS{CA: l.ca, Clients: l.ca}, settings, "http/1.1").pulls("1", img)
	})
	t.Run("insecure_skip_verify is for the registry", func(t *testing.T) {
		start(t, origintest.TLS{}, "insecure_skip_verify: true, ca_file: "+l.caFile, "http/1.1").pulls("1", img)
		a := start(t, origintest.TLS{}, "insecure_skip_verify: true", "http/1.1").get(manifestPath("1"))
		if a.status != http.StatusBadGateway || !strings.Contains(string(a.body), "add the proxy's CA certificate to ca_file") {
			t.Errorf("through an unverified proxy: %v, want 502 with advice: %s", a, a.body)
		}
	})
	if tunnels.Load() == 0 {
		t.Error("the proxy was not used")
	}
}

// TestCloudAPITrustsCAFile has each cloud's API behind a private CA, as a proxy that decrypts TLS makes it look, and behind a proxy that
// offers HTTP/2.
func TestCloudAPITrustsCAFile(t *testing.T) {
	testenv.Slow(t)
	l, gate, key := newTLSLab(t), new(hubtest.Gate), hubtest.AWSKey{ID: "AKIDEXAMPLE", Secret: "secret"}
	var asked, tunnels atomic.Int32
	var api string
	api = l.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		switch {
		case r.URL.Path == "/google":
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"access_token": "token", "expires_in": 3599}`)
		case strings.HasPrefix(r.URL.Path, "/tenant/"):
			gate.Entra(strings.TrimPrefix(api, "https://"), "tenant", "client", "secret", "").ServeHTTP(w, r)
		default:
			gate.ECRAPI(key, "eu-west-1", false).ServeHTTP(w, r)
		}
	}), "h2", "http/1.1")
	for name, value := range map[string]string{
		"HOME": t.TempDir(), "AWS_CA_BUNDLE": "", "AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL_ECR": api,
		"AWS_ACCESS_KEY_ID": key.ID, "AWS_SECRET_ACCESS_KEY": key.Secret,
		"GOOGLE_APPLICATION_CREDENTIALS": l.file(fmt.Appendf(nil,
			`{"type": "authorized_user", "client_id": "a", "client_secret": "b", "refresh_token": "c", "token_uri": "%s/google"}`, api)),
	} {
		t.Setenv(name, value)
	}
	o := origintest.New()
	o.When().Status(http.StatusUnauthorized).Header("Www-Authenticate", `Basic realm="registry"`)
	registry := origintest.ServeTLS(t, o, origintest.TLS{CA: l.ca})
	for _, proxy := range []string{"off", l.proxy(&tunnels, "h2", "http/1.1")} {
		for _, cloud := range []string{"aws: {region: eu-west-1}", "google: {}",
			fmt.Sprintf("azure: {identity: secret, tenant: tenant, client: client, secret_file: %s, authority: %q}", l.file([]byte("secret")), api)} {
			asked.Store(0)
			w := fill(t, plan{registries: map[string]string{"docker.io": registry.URL}, file: fmt.Sprintf(
				"upstreams: {docker.io: {proxy: %q, ca_file: %s, credentials: [{endpoint: %q, %s}]}}", proxy, l.caFile, registry.Addr(), cloud)})
			a := w.get(manifestPath("1"))
			if asked.Load() == 0 {
				t.Errorf("with proxy %s and %.6s, the cloud's API was not reached: %s", proxy, cloud, a.body)
			}
		}
	}
}
