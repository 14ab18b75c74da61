package buckets

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

func TestRedirectsThatContainerdFollows(t *testing.T) {
	names := map[string][]string{"private.corp": {"10.1.0.1"}, "s3.corp": {"192.168.0.1", "fd00::1"}, "s3.example": {"52.216.0.1"},
		"public.example": {"52.216.0.2"}, "dual.corp": {"10.1.0.1", "2600::1"}, "localhost": {"127.0.0.1"}}
	lookup := func(_ context.Context, _, host string) (all []netip.Addr, err error) {
		if address, err := netip.ParseAddr(host); err == nil {
			return []netip.Addr{address}, nil
		}
		for _, text := range names[host] {
			all = append(all, netip.MustParseAddr(text))
		}
		if len(all) == 0 {
			err = errors.New("no such host")
		}
		return all, err
	}
	proxies := []access.Network{{Prefix: netip.MustParsePrefix("192.0.2.0/24")}} // the sender of httptest's requests
	for _, c := range []struct {
		host, local, via, location string
		want                       bool
	}{
		{"private.corp", "10.2.0.1", "", "http://s3.corp", true},
		{"private.corp", "10.2.0.1", "tls", "https://s3.corp", true},
		{"private.corp", "10.2.0.1", "tls", "http://s3.corp", false},
		{"private.corp", "10.2.0.1", "tls", "http://private.corp:7070", false},
		{"private.corp", "127.0.0.1", "proxy with https", "http://s3.corp", false},
		{"private.corp", "127.0.0.1", "proxy", "http://s3.corp", false},
		{"private.corp", "127.0.0.1", "proxy with http", "http://s3.corp", true},
		{"unknown.corp", "10.2.0.1", "proxy", "https://s3.corp", false},
		{"localhost:30500", "10.2.0.1", "", "http://s3.corp", false}, // a NodePort
		{"localhost:30500", "10.2.0.1", "", "https://s3.example", true},
		{"private.corp", "127.0.1.1", "", "http://s3.corp", false}, // the node's /etc/hosts
		{"100.64.0.1:5000", "10.2.0.1", "", "http://s3.corp", false},
		{"10.96.0.7:5000", "100.64.0.1", "", "http://s3.corp", true}, // a Service in front of a pod
		{"public.example", "10.2.0.1", "", "http://s3.corp", false},
		{"dual.corp", "10.2.0.1", "", "http://s3.corp", false},
		{"unknown.corp", "10.2.0.1", "", "http://s3.corp", true},
		{"unknown.corp", "100.64.0.1", "", "http://s3.corp", false},
		{"private.corp", "10.2.0.1", "", "http://unknown.corp", true},
		{"localhost", "127.0.0.1", "", "http://unknown.corp", false},
	} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.local)})
		req := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.host, nil)
		switch c.via {
		case "tls":
			req.TLS = &tls.ConnectionState{}
		case "proxy with http", "proxy with https":
			req.Header.Set("X-Forwarded-Proto", c.via[len("proxy with "):])
			fallthrough
		case "proxy":
			req.Header.Set("X-Forwarded-For", "10.3.0.1")
		}
		access.Forwarded(proxies, http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
			if got := containerdFollows(ctx, lookup, req, c.location); got != c.want {
				t.Errorf("%+v: got %t", c, got)
			}
		})).ServeHTTP(httptest.NewRecorder(), req)
	}
}
