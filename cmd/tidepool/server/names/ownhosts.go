package names

import (
	"cmp"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// isOwnHost reports whether the configuration shows that clients reach the server at HOST or HOST:PORT. It does not guess, because a name
// such as mirror.corp/docker.io/library/alpine may as well be an image of another registry.
func isOwnHost(cfg *config.Config, host string) bool {
	if strings.EqualFold(host, cfg.Access.URL.Host) || cfg.Hosts[strings.ToLower(host)] != "" {
		return true
	}
	given := url.URL{Host: strings.ToLower(host)}
	name := given.Hostname()
	listener, port, _ := net.SplitHostPort(string(cfg.Listen))
	defaultPort := "80"
	if _, hasTLS := cfg.Files(); hasTLS {
		defaultPort = "443"
	}
	if port != cmp.Or(given.Port(), defaultPort) {
		return false
	}
	ip := net.ParseIP(listener)
	hostname, _ := os.Hostname() // without it, the other names are left
	switch {
	case name == listener, cfg.Hosts[name] != "", (listener == "" || ip.IsUnspecified()) && IsLocalHost(name):
		return true
	case !cfg.Listen.Public() && (name == "localhost" || listener == "localhost" && net.ParseIP(name).IsLoopback()):
		return true
	case cfg.Listen.Public() && strings.EqualFold(name, hostname):
		return true
	}
	text, _ := textfile.ReadSecret(cfg.Access.TLSCert) // there may be none
	certificates, err := textfile.Certificates(text)
	return err == nil && slices.Contains(certificates[0].DNSNames, name) // a wildcard would cover other registries too
}

// IsLocalHost reports whether a host is localhost, or one of this host's IP addresses.
func IsLocalHost(host string) bool {
	ip := net.ParseIP(host)
	if ip == nil || ip.IsLoopback() {
		return ip != nil || host == "localhost"
	}
	own, _ := net.InterfaceAddrs() // without them, only loopback counts
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
