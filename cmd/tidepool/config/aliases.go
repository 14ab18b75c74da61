package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Alias makes repositories available under another name.
type Alias struct {
	From Glob `yaml:"from" doc:"repository pattern, including the registry: docker.io/bitnami/**; ** spans path segments, * stays within one"`
	To   Glob `yaml:"to" doc:"name to map them to, with the same wildcards in the same order"`
	When When `yaml:"when" doc:"always, or missing: only if the original name returns 404"`
}

// The values of When.
const (
	Always  When = "always"
	Missing When = "missing"
)

func (l *loader) checkAliases() {
	similar := similarAliases(l.Aliases)
	for i, a := range l.Aliases {
		key := fmt.Sprintf("aliases[%d]", i)
		if a.From == "" || a.To == "" {
			l.wrong(key, "an alias needs both from and to")
			continue
		}
		if side, why := l.checkAlias(a); why != "" {
			l.wrong(join(key, side), "%s", why)
			l.bad = append(l.bad, key) // nothing that follows from it is said too
			continue
		}
		for _, j := range similar(a.From) {
			if j < i && l.Aliases[j].From.covers(a.From) {
				l.wrong(key+".from", "this alias is never used: alias %d matches all of its names", j+1)
				break
			}
		}
	}
	l.checkLoops(similar)
}

// similarAliases returns a function that finds, in order, the aliases whose names begin like those of a pattern. No other alias can match one
// of its names, so a thousand aliases need not all be compared with each other.
func similarAliases(aliases []Alias) func(Glob) []int {
	withPrefix, withLongerPrefix := map[string][]int{}, map[string][]int{}
	for i, a := range aliases {
		if a.From == "" {
			continue
		}
		prefix := a.From.fixed()
		withPrefix[prefix] = append(withPrefix[prefix], i)
		for n := range len(prefix) {
			withLongerPrefix[prefix[:n]] = append(withLongerPrefix[prefix[:n]], i)
		}
	}
	return func(g Glob) []int {
		prefix := g.fixed()
		all := slices.Clone(withLongerPrefix[prefix])
		for n := range len(prefix) + 1 {
			all = append(all, withPrefix[prefix[:n]]...)
		}
		slices.Sort(all)
		return all
	}
}

// checkAlias returns what is wrong with one alias, and in which key.
func (l *loader) checkAlias(a Alias) (side, why string) {
	from, repo := a.From.cut()
	to, _ := a.To.cut()
	if why := l.misplaced(a.From); why != "" {
		return "from", why
	}
	if why := l.misplaced(a.To); why != "" {
		return "to", why
	}
	switch {
	case a.From == a.To:
		return "to", fmt.Sprintf("%q leads to itself", a.From)
	case !slices.Equal(a.From.wildcards(), a.To.wildcards()):
		return "to", fmt.Sprintf("%q has different wildcards than %q: it needs %s, in this order", a.To, a.From, orNone(a.From.wildcards()))
	case !l.known(to) && !l.AnyUpstream:
		return "to", fmt.Sprintf("the upstream %q is not configured", to)
	case a.When == Missing && !l.known(from) && !l.AnyUpstream:
		return "when", fmt.Sprintf("%q is not configured, so it cannot be tried first: list it under upstreams, or set when: always", from)
	case Library(from) && content.WithLibrary(from, string(repo)) != string(repo) && repo != "**":
		return "from", fmt.Sprintf("%q can match no name: write %s/%s", a.From, from, content.WithLibrary(from, string(repo)))
	}
	return "", ""
}

// misplaced returns why g cannot be used in an alias.
func (l *loader) misplaced(g Glob) string {
	if why := l.incomplete(g); why != "" {
		return why
	}
	registry, _ := g.cut()
	switch {
	case strings.Contains(registry, "*"):
		return fmt.Sprintf("%q must name its registry, without wildcards", g)
	case content.CanonicalHub(registry) != registry:
		return fmt.Sprintf("%q uses another name for %s: use that name instead", g, content.Hub)
	}
	return ""
}

func orNone(wildcards []string) string {
	if len(wildcards) == 0 {
		return "none"
	}
	return strings.Join(wildcards, " and ")
}

// checkLoops finds aliases that lead back to themselves, directly or through others.
func (l *loader) checkLoops(similar func(Glob) []int) {
	next := make([][]int, len(l.Aliases))
	for i, a := range l.Aliases {
		for _, g := range l.reach(a.To) {
			for _, j := range similar(g) {
				if g.meets(l.Aliases[j].From) {
					next[i] = append(next[i], j)
				}
			}
		}
	}
	for i, a := range l.Aliases {
		if way := wayBack(next, i, i, map[int]bool{}); way != nil && slices.Min(way) == i { // said once, at the first of them
			l.wrong(fmt.Sprintf("aliases[%d].to", i), "this makes a loop: what %q leads to is matched again by %s",
				a.To, l.aliasNames(way))
		}
	}
}

func (l *loader) aliasNames(way []int) string {
	var all []string
	for _, i := range way {
		all = append(all, fmt.Sprintf("%q", l.Aliases[i].From))
	}
	return strings.Join(all, ", then by ")
}

// reach returns g and, for a virtual upstream, the same names at its members.
func (l *loader) reach(g Glob) []Glob {
	all := []Glob{g}
	registry, repo := g.cut()
	if u := l.Upstreams[registry]; u.isVirtual() {
		of := u.Of
		if slices.ContainsFunc(u.Inside, func(in Glob) bool { return in.covers(repo) }) {
			of = u.InsideOf
		}
		for _, m := range of {
			all = append(all, Glob(m+"/"+string(repo)), Glob(m+"/"+content.WithLibrary(m, string(repo))))
		}
	}
	return all
}

// wayBack returns the aliases that lead from one alias to another; nil if none do. seen are those that were tried.
func wayBack(next [][]int, from, to int, seen map[int]bool) []int {
	for _, j := range next[from] {
		if j == to {
			return []int{j}
		}
		if seen[j] {
			continue
		}
		seen[j] = true
		if way := wayBack(next, j, to, seen); way != nil {
			return append([]int{j}, way...)
		}
	}
	return nil
}
