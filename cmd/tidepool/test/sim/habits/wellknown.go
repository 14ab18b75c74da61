package habits

import "github.com/tidepool-oci/tidepool/proxy/origintest"

// WellKnown has the real names of a public registry. tidepool tells public from private repositories only under such names.
type WellKnown struct {
	Name                     string // of the upstream
	Host, TokenHost, CDNHost string
}

// The registries whose names the Internet of this package can serve.
var (
	DockerHub    = WellKnown{"docker.io", "registry-1.docker.io", "auth.docker.io", "production.cloudflare.docker.com"}
	GHCR         = WellKnown{"ghcr.io", "ghcr.io", "ghcr.io", "pkg-containers.githubusercontent.com"}
	GoogleMirror = WellKnown{"docker.io", "mirror.gcr.io", "mirror.gcr.io", "storage.googleapis.com"}
)

func (k WellKnown) hosts() []string { return []string{k.Host, k.TokenHost, k.CDNHost} }

// wellKnownHosts returns the names that the certificate needs for those registries, and for the aliases that habits give Docker Hub.
func wellKnownHosts() []string {
	hosts := []string{"*.docker.io"}
	for _, k := range []WellKnown{DockerHub, GHCR, GoogleMirror} {
		hosts = append(hosts, k.hosts()...)
	}
	return hosts
}

// AddWellKnown is Add for a registry with real names. Use it only on a network in memory, where nothing can reach the real registry.
func (n *Internet) AddWellKnown(k WellKnown, origin *origintest.Origin, h Habit) *Registry {
	r := n.add(k.Host, origin, h)
	if k == DockerHub {
		r.IssueJWTs()
	}
	for _, host := range k.hosts() {
		n.registries.Store(host, r)
	}
	return r
}
