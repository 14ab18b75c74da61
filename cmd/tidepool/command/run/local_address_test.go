package run

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup/localca"
)

// TestLocalAddress checks that clients on the server's machine are given an address for which its certificate is valid.
func TestLocalAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		certificate  []string
		listen, want string
	}{
		{nil, "[::]:5000", "127.0.0.1:5000"},
		{[]string{"cache.corp", "10.0.0.7"}, ":5000", "10.0.0.7:5000"},
		{[]string{"*.corp", "cache.corp"}, "0.0.0.0:5000", "cache.corp:5000"},
		{[]string{"*.corp"}, ":5000", "127.0.0.1:5000"},
		{[]string{"cache.corp", "127.0.0.1"}, ":5000", "127.0.0.1:5000"},
		{[]string{"cache.corp"}, "127.0.0.1:5000", "127.0.0.1:5000"},
		{[]string{"localhost", "cache.corp", "10.0.0.7"}, "10.1.0.1:5000", "cache.corp:5000"},
		{[]string{"cache.corp", "10.1.0.1"}, "10.1.0.1:5000", "10.1.0.1:5000"},
		{nil, "10.1.0.1:5000", "10.1.0.1:5000"},
	} {
		var cfg config.Config
		if c.certificate != nil {
			issued, err := localca.Issue(t.TempDir(), c.certificate, false)
			if err != nil {
				t.Fatal(err)
			}
			cfg.Access.TLSCert = issued.Server.Cert
		}
		if got := localAddress(cfg, c.listen); got != c.want {
			t.Errorf("%v at %s: %s, want %s", c.certificate, c.listen, got, c.want)
		}
	}
}
