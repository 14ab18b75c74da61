package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The kinds of upstream.
const (
	Registry Type = "registry" // it is pulled from
	Virtual  Type = "virtual"  // it stands for others
	Hosted   Type = "hosted"   // it is tidepool's own: clients push to it
)

func (u *Upstream) isVirtual() bool { return u != nil && u.Type == Virtual }

// ofVirtual are the keys of virtual upstreams. All but the first are for them only.
var ofVirtual = []string{"type", "of", "inside", "inside_of"}

func (l *loader) checkVirtual(name string, u *Upstream) {
	key := "upstreams." + name
	l.allowOnly(key, ofVirtual, "a virtual upstream is never contacted itself: set this on its members")
	if len(u.Of) == 0 {
		l.wrong(key, "a virtual upstream needs members: list them in order, as in of: [registry.corp, docker.io]")
	}
	for i, m := range u.Of {
		at := fmt.Sprintf("%s.of[%d]", key, i)
		switch {
		case !l.known(m):
			l.wrong(at, "the upstream %q is not configured", m)
		case l.Upstreams[m].isVirtual():
			l.wrong(at, "%q is virtual itself: name its members instead", m)
		case slices.Contains(u.Of[:i], m):
			l.wrong(at, "%q is listed twice", m)
		}
	}
	for i, m := range u.InsideOf {
		if !slices.Contains(u.Of, m) {
			l.wrong(fmt.Sprintf("%s.inside_of[%d]", key, i), "%q is not one of the members (of)", m)
		}
	}
	switch {
	case len(u.Inside) > 0 && len(u.InsideOf) == 0:
		l.wrong(key+".inside", "specify which members may serve these names, as in inside_of: [registry.corp]")
	case len(u.Inside) == 0 && len(u.InsideOf) > 0:
		l.wrong(key+".inside_of", "specify which names only these members may serve, as in inside: [\"internal/**\"]")
	case len(u.Inside) > 0 && len(u.InsideOf) == len(u.Of):
		l.wrong(key+".inside_of", "this lists all members, so inside has no effect: list fewer")
	}
	for i, g := range u.Inside {
		if first, rest := g.cut(); rest != "" && (strings.Contains(first, ":") || strings.Contains(first, ".") && l.Upstreams[first] != nil) {
			l.wrong(fmt.Sprintf("%s.inside[%d]", key, i), "%q begins with a registry: write only the repository", g)
		}
	}
}

// allowOnly refuses all keys directly below one but those that are allowed, and says why.
func (l *loader) allowOnly(above string, allowed []string, why string) {
	for _, key := range slices.Sorted(maps.Keys(l.origins)) {
		part, ok := strings.CutPrefix(key, above+".")
		isOtherUpstream := l.Upstreams[strings.TrimPrefix(key, "upstreams.")] != nil // such as quay.io beside quay
		isOwnKey := ok && !strings.ContainsAny(part, ".[") && !isOtherUpstream
		if isOwnKey && !slices.Contains(allowed, part) {
			l.wrong(key, "%s", why)
		}
	}
}

// checkNotVirtual refuses keys of virtual upstreams at others.
func (l *loader) checkNotVirtual(name string) {
	if slices.Contains(l.bad, "upstreams."+name+".type") {
		return
	}
	for _, key := range ofVirtual[1:] {
		if at := "upstreams." + name + "." + key; l.origins[at] != (Origin{}) {
			l.wrong(at, "only a virtual upstream has members: set type: virtual, or leave this out")
		}
	}
}
