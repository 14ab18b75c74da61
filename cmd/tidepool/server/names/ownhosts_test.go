package names

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestOnlyKnownAddressesAreTheServersOwn(t *testing.T) {
	for _, c := range []struct {
		listen      config.Address
		url         string
		own, others []string
	}{
		{listen: "127.0.0.1:5000", own: []string{"127.0.0.1:5000", "localhost:5000"}, others: []string{"localhost:5001", "127.0.0.2:5000", "localhost"}},
		{listen: ":5000", own: []string{"hub.test", "hub.test:5000"}, others: []string{"hub.test:8443"}},
		{listen: ":80", own: []string{"127.0.0.2", "localhost:80", "[::1]:80"}, others: []string{"ghcr.io", "192.0.2.1"}},
		{listen: "192.0.2.1:5000", url: "Cache.test", own: []string{"192.0.2.1:5000", "cache.test"}, others: []string{"localhost:5000", "cache.test:5000"}},
	} {
		cfg := config.Config{Listen: c.listen, Hosts: map[string]string{"hub.test": "docker.io"}}
		cfg.Access.URL.Host = c.url
		for i, host := range append(c.own, c.others...) {
			if got := isOwnHost(&cfg, host); got != (i < len(c.own)) {
				t.Errorf("listening on %s, %s counts as its own: %v", c.listen, host, got)
			}
		}
	}
}
