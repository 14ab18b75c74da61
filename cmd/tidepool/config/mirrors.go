package config

import (
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// registryBesideMirror returns the registry's own host if the endpoints of the upstream with this name have it and another one, or else "".
// That other host is usually somebody else's, such as mirror.gcr.io.
func (u *Upstream) registryBesideMirror(name string) (own string) {
	hasMirror := false
	for _, e := range u.Endpoints {
		switch host := e.hostname(); {
		case host != usualEndpoint(name).hostname() && content.CanonicalHub(host) != name:
			hasMirror = true
		case own == "":
			own = host
		}
	}
	if !hasMirror {
		return ""
	}
	return own
}

// checkMirrorCredentials rejects a password that could be for the registry or for its mirror. A wrong guess would send it to the other one.
func (l *loader) checkMirrorCredentials(key, name string, u *Upstream) {
	own := u.registryBesideMirror(name)
	if own == "" || l.isClient {
		return
	}
	for i, c := range u.Credentials {
		if c.Endpoint == "" && !c.ofCloud() { // checkHosts covers those of clouds
			l.wrong(fmt.Sprintf("%s.credentials[%d]", key, i), "this password would be sent to both the registry and its mirror: "+
				"add endpoint: %s to this entry, or the mirror's host if the password is for that", own)
		}
	}
}
