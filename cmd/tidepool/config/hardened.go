package config

import (
	"errors"
	"slices"
)

// hardened is the registry of Docker Hardened Images. It serves nothing without a login, and takes those of Docker Hub.
const hardened = "dhi.io"

// completeHardened gives dhi.io the logins for Docker Hub if it has none. Logins for mirrors of Docker Hub are not among them, and mirrors
// of dhi.io get none. It comes after the checks, which would report each fault twice.
func (l *loader) completeHardened() {
	u, own := l.Upstreams[hardened], usualEndpoint(hardened)
	if u == nil || u.hasLogin() || !slices.Contains(u.Endpoints, own) {
		return
	}
	hub := usualEndpoint("docker.io")
	if docker := l.Upstreams["docker.io"]; docker != nil && slices.Contains(docker.Endpoints, hub) {
		for _, c := range docker.Credentials {
			if !c.ofCloud() && (c.Endpoint == "" || c.Endpoint == hub.Host) {
				c.Endpoint = own.Host
				u.Credentials = append(u.Credentials, c)
			}
		}
	}
	switch {
	case len(u.Credentials) == 0:
		l.warn("upstreams."+hardened, errors.New("it serves nothing anonymously: add a Docker account under credentials, here or for docker.io"))
	case !l.isClient && l.isReachable() && !l.Access.DecidesPrivatePulls() && !l.Access.HasAccounts():
		l.warn("upstreams."+hardened, errors.New("it gets the account of docker.io, so its images are private and no other host can pull them: "+
			"add users (access.htpasswd), or write pull_private: anyone under access, which also opens the account's private images"))
	}
}
