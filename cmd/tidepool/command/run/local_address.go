package run

import (
	"net"
	"net/url"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// clientURL returns the address that the banner and setup give to clients: access.url, or else that of the listener.
func clientURL(cfg config.Config, listen string) string {
	u := url.URL(cfg.Access.URL)
	if u.Host == "" {
		return feature.Scheme(cfg) + "://" + localAddress(cfg, listen)
	}
	return u.Scheme + "://" + withDefaultPort(u.Scheme, u.Host)
}

// withDefaultPort adds the scheme's port to a host without one, because clients' files need it.
func withDefaultPort(scheme, host string) string {
	port := map[string]string{"http": ":80", "https": ":443"}[scheme]
	if host == "" || strings.Contains(host, ":") && !strings.HasSuffix(host, "]") {
		return host
	}
	return host + port
}

// localAddress returns the address that clients on this machine use for a listener. If its certificate is not valid for that, and
// it listens beyond loopback, that is an address or a name in the certificate. Otherwise clients would refuse it, and some would then
// ask the registry itself.
func localAddress(cfg config.Config, listen string) string {
	address := server.Reachable(listen)
	host, port, err := net.SplitHostPort(address)
	files, hasTLS := cfg.Files()
	isWildcard := address != listen
	if err != nil || !hasTLS || !isWildcard && (host == "localhost" || net.ParseIP(host).IsLoopback()) {
		return address
	}
	text, err := textfile.Read(files.Cert)
	if err != nil {
		return address // the server's start says why
	}
	all, err := textfile.Certificates(text)
	if err != nil || all[0].VerifyHostname(host) == nil {
		return address
	}
	if ips := all[0].IPAddresses; isWildcard && len(ips) > 0 {
		return net.JoinHostPort(ips[0].String(), port)
	}
	for _, name := range all[0].DNSNames {
		if !strings.HasPrefix(name, "*") && (isWildcard || name != "localhost") {
			return net.JoinHostPort(name, port)
		}
	}
	return address
}
