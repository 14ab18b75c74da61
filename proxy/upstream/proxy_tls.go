package upstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// SeparateProxyTLS makes t connect to an https:// proxy with TLS settings of its own, which share only the CA certificates with
// t.TLSClientConfig. Call it after setting t.Proxy and t.DialContext.
//
// net/http uses one tls.Config for the proxy and for the server behind it. The proxy would get the server's client certificate and
// exemptions from verification. So t is told that the proxy speaks plain HTTP, and the dialer adds TLS.
func SeparateProxyTLS(t *http.Transport) {
	choose, dial := t.Proxy, t.DialContext
	if choose == nil {
		return
	}
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	var secure sync.Map // host names by address; as few as the operator has configured
	t.Proxy = func(r *http.Request) (*url.URL, error) {
		proxy, err := choose(r)
		if err != nil || proxy == nil || proxy.Scheme != "https" {
			return proxy, err
		}
		at := originOf(proxy)
		secure.Store(at.hostport(), at.host)
		return &url.URL{Scheme: "http", User: proxy.User, Host: at.hostport()}, nil
	}
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		host, isSecure := secure.Load(addr)
		if err != nil || !isSecure {
			return c, err
		}
		return shakeHandsWithProxy(ctx, t, c, host.(string))
	}
}

func shakeHandsWithProxy(ctx context.Context, t *http.Transport, c net.Conn, host string) (net.Conn, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host, NextProtos: []string{"http/1.1"}}
	if t.TLSClientConfig != nil {
		conf.RootCAs = t.TLSClientConfig.RootCAs
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(t.TLSHandshakeTimeout, 10*time.Second))
	defer cancel()
	secured := tls.Client(c, conf)
	err := secured.HandshakeContext(ctx)
	if err == nil {
		return secured, nil
	}
	_ = c.Close()
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return nil, fmt.Errorf("%w; add the proxy's CA certificate to ca_file (insecure_skip_verify does not apply to proxies)", err)
	}
	return nil, err
}
