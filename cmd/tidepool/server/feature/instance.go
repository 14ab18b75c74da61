package feature

import (
	"cmp"
	"net"
	"net/url"
	"os"
)

// Instances returns the name under which a bucket keeps the state of this server or cluster. It must not depend on the disk, which may be
// replaced, and must differ between servers that share a bucket without being a cluster. While a cluster's secret is being rotated, the
// names that its other secrets give follow.
func (h *Host) Instances() (names []string) {
	switch {
	case h.Config.Bucket.Instance != "":
		names = append(names, h.Config.Bucket.Instance)
	case h.Cluster != nil:
		for _, fingerprint := range h.Cluster.Fingerprints() {
			names = append(names, cmp.Or(h.Config.Cluster.Label, "cluster")+"-"+fingerprint)
		}
	default:
		host, _ := os.Hostname() // without it, the port is left
		_, port, _ := net.SplitHostPort(h.Addr.String())
		names = append(names, host+"-"+port)
	}
	for i, name := range names {
		names[i] = url.PathEscape(name)
	}
	return names
}
