package run

import (
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// clientURL returns the address that the banner and setup give to clients: access.url, or else that of the listener.
func clientURL(cfg config.Config, listen string) string {
	u := url.URL(cfg.Access.URL)
	switch {
	case u.Host == "":
		return feature.Scheme(cfg) + "://" + localAddress(cfg, listen)
	case u.Port() != "":
		return u.Scheme + "://" + u.Host
	case u.Scheme == "https": // clients' files need the port
		return "https://" + u.Host + ":443"
	}
	return "http://" + u.Host + ":80"
}

// localAddress returns the address that clients on this machine use for a listener. If it listens on every address and
// its certificate is not valid for loopback, that is an address or a name in the certificate. Otherwise clients would
// refuse it, and some would then ask the registry itself.
func localAddress(cfg config.Config, listen string) string {
	loopback := server.Reachable(listen)
	host, port, err := net.SplitHostPort(loopback)
	files, hasTLS := cfg.Files()
	if err != nil || !hasTLS || loopback == listen {
		return loopback
	}
	text, err := os.ReadFile(files.Cert)
	if err != nil {
		return loopback // the server's start says why
	}
	all, err := textfile.Certificates(text)
	if err != nil || all[0].VerifyHostname(host) == nil {
		return loopback
	}
	if ips := all[0].IPAddresses; len(ips) > 0 {
		return net.JoinHostPort(ips[0].String(), port)
	}
	for _, name := range all[0].DNSNames {
		if !strings.HasPrefix(name, "*") {
			return net.JoinHostPort(name, port)
		}
	}
	return loopback
}
