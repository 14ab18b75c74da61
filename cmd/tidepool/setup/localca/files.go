package localca

import (
	"crypto/x509"
	"path/filepath"
	"slices"
	"strings"
)

// DirName returns the name of a host's directory. Host names have no underscore, so no two hosts share one.
func DirName(host string) string {
	return strings.NewReplacer("*", "_wildcard", ":", "_").Replace(host) // Windows allows neither in names
}

// HostsOf returns a certificate's names and addresses, beginning with the one that the directory of its file is named after.
func HostsOf(leaf *x509.Certificate, file string) []string {
	hosts := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	if i := slices.IndexFunc(hosts, func(host string) bool { return DirName(host) == filepath.Base(filepath.Dir(file)) }); i > 0 {
		hosts = slices.Concat(hosts[i:i+1], hosts[:i], hosts[i+1:])
	}
	return hosts
}
