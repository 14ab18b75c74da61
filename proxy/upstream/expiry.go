package upstream

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// LoginEnd is when a configured login at a registry ends.
type LoginEnd struct {
	Registry string
	Login    string // the user's name, or certificate
	Until    time.Time
	From     time.Time // when it became valid; zero: unknown
}

// LoginEnds returns the ends of all configured logins that say when they end: passwords and tokens that are a JSON Web Token, and
// certificates. Logins that clouds and credential helpers make are renewed by themselves.
func (r *Registries) LoginEnds() (all []LoginEnd) {
	for _, name := range slices.Sorted(maps.Keys(r.configured)) {
		one := r.configured[name]
		for _, l := range one.fixedLogins() {
			for _, secret := range []Secret{l.password, l.identity, l.bearer} {
				var claims jwt.RegisteredClaims
				if _, _, err := jwt.NewParser().ParseUnverified(string(secret), &claims); err == nil && claims.ExpiresAt != nil {
					end := LoginEnd{Registry: name, Login: cmp.Or(l.username, "token"), Until: claims.ExpiresAt.Time}
					if from := cmp.Or(claims.IssuedAt, claims.NotBefore); from != nil {
						end.From = from.Time
					}
					all = append(all, end)
				}
			}
		}
		if one.conf.CertFile == "" {
			continue
		}
		if pair, err := keyPair(one.conf.CertFile, one.conf.KeyFile); err == nil && pair.Leaf != nil {
			all = append(all, LoginEnd{Registry: name, Login: "certificate", From: pair.Leaf.NotBefore, Until: pair.Leaf.NotAfter})
		}
	}
	return all
}

// fixedLogins returns the logins that stand in files. Those that cannot be read are reported when they are needed.
func (c *registryClient) fixedLogins() (all []credential) {
	for _, login := range c.conf.Credentials {
		if l, err := login.login(); login.Make == nil && err == nil {
			all = append(all, l)
		}
	}
	if c.docker == nil {
		return all
	}
	doc, err := c.docker.load()
	if err != nil {
		return all
	}
	for _, e := range c.endpoints {
		if l, _, _ := doc.login(e.origin, ""); !l.anonymous() && !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	return all
}
