// Package cloud makes logins for the registries of Amazon, Google and Azure, from the credentials of this machine or of
// the configuration.
//
// Nothing of a cloud is read before a login is needed, and it is read again each time, so that changed keys and tokens
// are used. No error contains a secret.
package cloud

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

type proxyFunc = func(*http.Request) (*url.URL, error)

type proxyKey struct{}

// Through returns a Maker that reaches the cloud's API through a proxy, in place of HTTPS_PROXY. Requests without TLS do not go
// there: they are for metadata services, which would tell the proxy's identity and not this machine's.
func Through(proxy func(*http.Request) (*url.URL, error), maker upstream.Maker) upstream.Maker {
	forTLS := func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme != "https" {
			return nil, nil
		}
		return proxy(r)
	}
	return func(ctx context.Context, host string) (upstream.Made, error) {
		return maker(context.WithValue(ctx, proxyKey{}, forTLS), host)
	}
}

type authoritiesKey struct{}

// Trusting returns a Maker that also trusts the CA certificates in a file when it calls the cloud's API, as it must behind a proxy that
// decrypts TLS.
func Trusting(caFile string, maker upstream.Maker) upstream.Maker {
	return func(ctx context.Context, host string) (upstream.Made, error) {
		roots, err := textfile.Authorities(caFile)
		if err != nil {
			return upstream.Made{}, fmt.Errorf("ca_file: %w", err)
		}
		return maker(context.WithValue(ctx, authoritiesKey{}, roots), host)
	}
}

// configure gives t the CA certificates of Trusting, and the proxy of Through or else that of the environment.
func configure(ctx context.Context, t *http.Transport) {
	roots, _ := ctx.Value(authoritiesKey{}).(*x509.CertPool)
	t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	t.Proxy, t.OnProxyConnectResponse = upstream.ProxyFromEnvironment, upstream.CheckTunnel
	if proxy, ok := ctx.Value(proxyKey{}).(proxyFunc); ok {
		t.Proxy = proxy
	}
}

// client is for the few requests that a login takes, hours apart, so it keeps no connections.
func client(ctx context.Context) *http.Client {
	c := direct()
	configure(ctx, c.Transport.(*http.Transport))
	return c
}

// direct is client for servers on this machine. A proxy would be given its own identity, not this machine's.
func direct() *http.Client {
	return &http.Client{
		Timeout:   10 * time.Second, // of each; who asks bounds them all
		Transport: &http.Transport{DisableKeepAlives: true, TLSHandshakeTimeout: 5 * time.Second},
	}
}
