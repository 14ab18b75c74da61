package convert

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// restrictions are what another program requires of its clients. A reader of a format collects them, and restrict turns them into rules, so
// that no conversion grants more than its source did.
type restrictions struct {
	htpasswd      string   // the file of the users, who must log in
	certificate   bool     // clients must have a certificate from access.client_ca
	networks      []rule   // the rules for addresses, in order
	unconvertible []string // the settings that restrict clients in any other way
}

type rule struct {
	Who  string   `yaml:"who"`
	May  []string `yaml:"may,omitempty"`
	Deny []string `yaml:"deny,omitempty"`
	On   []string `yaml:"on,omitempty"`
}

// localAdmin keeps the admin commands working on the server's host, since rules deny whatever they do not allow.
var localAdmin = rule{Who: "network:127.0.0.1", May: []string{"admin"}}

// cannotConvert records a restriction that has no equivalent.
func (r *restrictions) cannotConvert(format string, args ...any) {
	if setting := fmt.Sprintf(format, args...); !slices.Contains(r.unconvertible, setting) {
		r.unconvertible = append(r.unconvertible, setting)
	}
}

// restrict allows the actions to the clients that meet the restrictions, or to nobody if those cannot be converted. An open registry would
// serve private images, or lend out its credentials.
func (d *document) restrict(r restrictions, actions ...string) {
	d.Access.Htpasswd = r.htpasswd
	hasUsers, hasNetworks := r.htpasswd != "", len(r.networks) > 0
	if isCombined := hasUsers && r.certificate || hasNetworks && (hasUsers || r.certificate); isCombined { // a rule has only one condition
		r.cannotConvert("a combination of passwords, client certificates or addresses")
	}
	switch {
	case len(r.unconvertible) > 0:
		d.Access.Rules = []rule{{Who: "anyone", Deny: []string{"pull", "push", "delete"}}}
		for _, setting := range r.unconvertible {
			d.note("all pulls and pushes are denied, because %s cannot be converted", setting)
		}
		d.note("replace access.rules with the restrictions that you need, as docs/access.md describes")
	case hasUsers:
		d.Access.Rules = []rule{{Who: "user:*", May: actions}}
		d.note("for admin commands such as tidepool purge, add to access.rules: {who: \"user:NAME\", may: [admin]}")
	case r.certificate:
		d.Access.Rules = []rule{{Who: "certificate:**", May: actions}, localAdmin}
	case hasNetworks:
		d.Access.Rules = append([]rule{localAdmin}, r.networks...)
	case slices.Contains(actions, "delete"):
		d.Access.Open = true
	case d.Hosts[anyHost] != "", d.Bucket != nil && !d.Bucket.Cached: // the defaults would let local clients push and delete
		d.Access.Rules = []rule{{Who: "anyone", May: actions}, localAdmin}
	}
	isForAnyone := func(r rule) bool { return r.Who == "anyone" && slices.Contains(r.May, "pull") }
	if !d.Access.Open && d.mayHavePrivateImages() && (len(d.Access.Rules) == 0 || slices.ContainsFunc(d.Access.Rules, isForAnyone)) {
		d.Access.PullPrivate = string(config.PullAnyone)
		d.note("as before, every client can pull private images: to require a login, add users and set access.pull_private: users")
	}
}

func (d *document) mayHavePrivateImages() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(d.Upstreams)), func(u *registry) bool {
		return len(u.Credentials) > 0 || u.Type == "hosted" && d.Access.ClientCA != ""
	})
}
