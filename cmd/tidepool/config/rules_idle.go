package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// warnRules finds rules that allow less than they say. They are no faults, because the server is right in spite of them: it refuses.
func (l *loader) warnRules() {
	rules := l.Access.Rules
	allows := func(a access.Action) bool {
		return slices.ContainsFunc(rules, func(p Permission) bool { return slices.Contains(p.May, a) })
	}
	switch {
	case len(rules) == 0:
		return
	case l.Access.Tokens != "": // a token may allow something by itself
	case !slices.ContainsFunc(rules, func(p Permission) bool { return len(p.May) > 0 }):
		l.warn("access.rules", errors.New("these rules allow nothing, and a request that matches no rule is denied: "+
			"add {who: anyone, may: [pull]} as the last one"))
		return
	}
	if l.Access.Tokens == "" && !allowsPulls(rules) {
		l.warn("access.rules", errors.New("nobody may pull anything: the first matching rule decides, and a request that matches none is denied. "+
			"Put a rule with may: [pull] before those that deny all pulls"))
	}
	if l.Access.Tokens == "" && l.Admin != Off && !allows(access.Admin) {
		l.warn("access.rules", errors.New(`no rule allows admin, so commands such as tidepool status are denied even on this host: `+
			`add {who: "network:127.0.0.1", may: [admin]}`))
	}
	for i, p := range rules {
		if slices.Contains(p.May, access.Push) && !l.takesPushes(p.On) {
			l.warn(fmt.Sprintf("access.rules[%d]", i), errors.New("nobody can push there, because "+l.whyNoPush(p.On)))
		}
	}
}

// allowsPulls reports whether a rule allows some pull that no rule before it denies.
func allowsPulls(rules []Permission) bool {
	for i, p := range rules {
		if !slices.Contains(p.May, access.Pull) {
			continue
		}
		for _, who := range p.Who {
			pulls := Permission{Who: []access.Who{who}, May: []access.Action{access.Pull}, On: p.On}
			if len(p.On) == 0 {
				pulls.On = []Glob{"**"}
			}
			if !slices.ContainsFunc(rules[:i], func(before Permission) bool { return before.covers(pulls) }) {
				return true
			}
		}
	}
	return false
}

// takesPushes reports whether a registry that one of the patterns names takes pushes; no patterns: any registry.
func (l *loader) takesPushes(on []Glob) bool {
	if l.Offline {
		return true
	}
	for name, u := range l.Upstreams {
		fits := len(on) == 0 || slices.ContainsFunc(on, func(g Glob) bool { return g.meets(Glob(name + "/**")) })
		if fits && (u.isHosted() || u.Push || u.Offline) {
			return true
		}
	}
	return false
}

func (l *loader) whyNoPush(on []Glob) string {
	for _, g := range on {
		if registry, _ := g.cut(); l.Upstreams[registry] != nil {
			return fmt.Sprintf("%s is only pulled from: set upstreams.%[1]s.push: true, to store what is pushed under its name here", registry)
		}
	}
	return "no registry here accepts pushes: add a hosted one (type: hosted), or set push: true for an upstream"
}
