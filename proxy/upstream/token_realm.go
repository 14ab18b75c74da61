package upstream

import (
	"net/url"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// realmToAsk returns the realm of a challenge. A tidepool names its clients' URL there, but issues tokens at each of its addresses. So a
// command that has reached it at another address stays there: that URL may not resolve on its host, or still lead to another registry.
func (c *registryClient) realmToAsk(e *endpoint, asked challenge) string {
	const tokenPath = "/v2/token"
	named, err := webURL(asked.realm)
	isTidepool := err == nil && asked.service == "tidepool" && strings.HasSuffix(named.Path, tokenPath)
	if !c.shared.NoProxy || !isTidepool || c.trustsRealm(e, originOf(named), credential{username: "any"}) {
		return asked.realm
	}
	return e.base.String() + tokenPath
}

// realm returns the URL of the token server in e's challenge, if it may be asked.
func (c *registryClient) realm(e *endpoint, s string, who credential, refusedPass Secret) (*url.URL, error) {
	secrets := append(who.secrets(), secretsIn(refusedPass)...)
	u, err := webURL(s)
	if err != nil {
		return nil, refused(content.ErrUnavailable, "%s names %q as its token server: %v", e.origin, clean(s, secrets...), err)
	}
	if o := originOf(u); !c.trustsRealm(e, o, who) && !e.isBehindTLSProxy(o) {
		return nil, c.barredRealm(e, o, secrets)
	}
	return u, nil
}

// trustsRealm reports whether a token server may be asked with these credentials: it is on e's own host and port, known to belong to it,
// or configured. Otherwise a registry could name any server to get them. Without credentials any server may be asked, but not without TLS.
func (c *registryClient) trustsRealm(e *endpoint, o origin, who credential) bool {
	switch {
	case slices.Contains(c.realms, o), o == e.origin:
		return true
	case o.scheme != "https":
		return who.anonymous() && e.origin.scheme == "http"
	case o.host == e.origin.host:
		isUpgraded := e.origin.scheme == "http" && e.origin.port == "80" && o.port == "443"
		return who.anonymous() || o.port == e.origin.port || isUpgraded
	}
	return who.anonymous() || o.port == "443" && slices.Contains(e.site().realms, o.host)
}

// isBehindTLSProxy reports whether a realm is on e's own host, but without e's TLS. Harbor names itself so behind a proxy that terminates TLS,
// and that redirects to https.
func (e *endpoint) isBehindTLSProxy(o origin) bool {
	return e.origin.scheme == "https" && o.scheme == "http" && o.host == e.origin.host
}

func (c *registryClient) barredRealm(e *endpoint, o origin, secrets []Secret) error {
	what := "of another host"
	if o.scheme != "https" {
		what = "without TLS"
	}
	return refused(content.ErrBarred, "%s names the token server %s; to allow it, set realm: %s under upstreams.%s",
		e.origin, what, clean(o.key(), secrets...), c.name)
}
