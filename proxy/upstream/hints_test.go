package upstream

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// What a connection fails of is said with what to do about it.
func TestHints(t *testing.T) {
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(secure.Certificate())
	open := httptest.NewServer(http.NotFoundHandler())
	defer open.Close()
	alert := origintest.SaysOnly(t, "\x15\x03\x01\x00\x02\x02\x46") // as OpenSSL answers what is not TLS
	for url, want := range map[string]string{
		secure.URL: "ca_file",
		strings.Replace(open.URL, "http:", "https:", 1): "write http://",
		"http://" + alert: "write https://",
	} {
		if got := hint(trip(t, url, &tls.Config{RootCAs: x509.NewCertPool()})); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", url, got, want)
		}
	}
	if got := hint(trip(t, secure.URL, &tls.Config{RootCAs: trusted, ServerName: "other.corp"})); !strings.Contains(got, "example.com") ||
		!strings.Contains(got, "intercepting") {
		t.Errorf("a certificate for another name: %q", got)
	}
	if got := hint(io.ErrUnexpectedEOF); got != "" {
		t.Errorf("any other error: %q", got)
	}
}

// Go's server, and nginx, answer plain HTTP at a port for TLS.
func TestHintOfAnswer(t *testing.T) {
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, strings.Replace(secure.URL, "https:", "http:", 1), nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	if err != nil || hintOfAnswer(resp.StatusCode, body) == "" {
		t.Errorf("%d %q %v", resp.StatusCode, body, err)
	}
	if hintOfAnswer(400, []byte("<center>The plain HTTP request was sent to HTTPS port</center>")) == "" || hintOfAnswer(400, []byte("bad")) != "" {
		t.Error("nginx' answer, or any other")
	}
}

func trip(t *testing.T, url string, conf *tls.Config) error {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	road := &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}
	resp, err := road.RoundTrip(r)
	if err == nil {
		_ = resp.Body.Close()
		t.Fatalf("%s answered", url)
	}
	return err
}
