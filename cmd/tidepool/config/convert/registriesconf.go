package convert

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// registriesSetting matches a line that only a registries.conf has.
var registriesSetting = regexp.MustCompile(
	`(?m)^\s*(\[+\s*(registry|registries\.\w+|aliases)\s*\]|(unqualified-search-registries|short-name-mode)\b)`)

// registriesFile is a registries.conf of podman, skopeo and CRI-O (containers-registries.conf(5)).
type registriesFile struct {
	Search     []string        `toml:"unqualified-search-registries"`
	Registries []registryTable `toml:"registry"`
	Aliases    map[string]string
	Version1   struct {
		Search, Insecure, Block struct{ Registries []string }
	} `toml:"registries"`
}

type registryTable struct {
	Prefix   string
	Location string
	Insecure bool
	Blocked  bool
	Mirrors  []mirror `toml:"mirror"`
	ByDigest bool     `toml:"mirror-by-digest-only"`
}

// normalize turns the lists of version 1 into tables, and gives each table both a prefix and a location.
func (f *registriesFile) normalize() {
	old := f.Version1
	f.Search = append(f.Search, old.Search.Registries...)
	for _, name := range old.Insecure.Registries {
		f.Registries = append(f.Registries, registryTable{Location: name, Insecure: true})
	}
	for _, name := range old.Block.Registries {
		f.Registries = append(f.Registries, registryTable{Location: name, Blocked: true})
	}
	for i := range f.Registries {
		r := &f.Registries[i]
		r.Prefix = strings.TrimSuffix(cmp.Or(r.Prefix, r.Location), "/")
		r.Location = strings.TrimSuffix(cmp.Or(r.Location, r.Prefix), "/")
		for j := range r.Mirrors {
			if r.ByDigest {
				r.Mirrors[j].Pull = "digest-only"
			}
		}
	}
}

// sources returns the places that clients try for a table's images, in order. A block forbids contacting a place rather than pulling a
// name, so the mirrors of a blocked registry are still used.
func (f *registriesFile) sources(r registryTable) []mirror {
	all := append(slices.Clone(r.Mirrors), mirror{Location: r.Location, Insecure: r.Insecure})
	return slices.DeleteFunc(all, func(m mirror) bool { return f.isBlocked(m.Location) })
}

// isBlocked reports whether the table with the longest prefix of a location blocks it.
func (f *registriesFile) isBlocked(location string) bool {
	host, _, _ := strings.Cut(location, "/")
	var closest registryTable
	for _, r := range f.Registries {
		domain, isWildcard := strings.CutPrefix(r.Prefix, "*")
		applies := strings.HasPrefix(location+"/", r.Prefix+"/") || isWildcard && strings.HasSuffix(host, domain)
		if applies && len(r.Prefix) >= len(closest.Prefix) {
			closest = r
		}
	}
	return closest.Blocked
}

// blockedThrough returns the names under a table's prefix that lead to a blocked part of one of its sources.
func (f *registriesFile) blockedThrough(r registryTable) (prefixes []string) {
	for _, source := range f.sources(r) {
		for _, other := range f.Registries {
			if rest, ok := strings.CutPrefix(other.Prefix, source.Location+"/"); ok && other.Blocked && source.Location != r.Prefix {
				prefixes = append(prefixes, r.Prefix+"/"+rest)
			}
		}
	}
	return prefixes
}

type mirror struct {
	Location string
	Insecure bool
	Pull     string `toml:"pull-from-mirror"`
}

func (m mirror) servesAll() bool { return m.Pull == "" || m.Pull == "all" }

func (d *document) registriesConf(text string) error {
	var f registriesFile
	about, err := toml.Decode(text, &f)
	if wrong, ok := errors.AsType[toml.ParseError](err); ok {
		return fmt.Errorf("line %d: %s", wrong.Position.Line, wrong.Message)
	}
	if err != nil {
		return err
	}
	f.normalize()
	if len(f.Search) > 0 {
		name, err := d.upstream(f.Search[0])
		if err != nil {
			return err
		}
		d.DefaultUpstream = name
	}
	for _, other := range f.Search[min(1, len(f.Search)):] {
		if _, err := d.upstream(other); err != nil {
			return err
		}
		d.note("short names are resolved at %s only; a virtual upstream combines several registries (docs/upstreams.md)", f.Search[0])
	}
	var blocked []string
	for _, r := range f.Registries {
		prefix := r.Prefix
		location := r.Location
		sources := f.sources(r)
		host, inside, _ := strings.Cut(prefix, "/")
		isPartial := inside != "" || strings.HasPrefix(host, "*.") // endpoints apply to exactly one whole registry
		blocked = append(blocked, f.blockedThrough(r)...)
		switch {
		case len(sources) == 0:
			blocked = append(blocked, prefix)
			continue
		case !slices.ContainsFunc(sources, mirror.servesAll):
			blocked = append(blocked, prefix)
			d.note("%s is denied, because a rule cannot allow only digests or only tags: to serve both from %s, remove the deny rule",
				prefix, sources[0].Location)
			if isPartial {
				continue
			}
		case r.Blocked && isPartial:
			blocked = append(blocked, prefix)
			d.note("%s is blocked, but has the mirror %s: to serve it from there, add the mirror under upstreams, and replace the deny rule "+
				"with the alias {from: %q, to: %q}", prefix, sources[0].Location, prefix+"/**", sources[0].Location+"/**")
			continue
		case isPartial && location != prefix: // clients never ask the registry that the prefix names
			if _, err := d.upstream(strings.SplitN(location, "/", 2)[0]); err != nil {
				return err
			}
			blocked = append(blocked, prefix)
			d.note("%s is found at %s: replace its deny rule with the alias {from: %q, to: %q}", prefix, location, prefix+"/**", location+"/**")
			continue
		case strings.HasPrefix(prefix, "*."):
			d.note("%s: list each registry under upstreams", prefix)
			continue
		case inside != "" && len(r.Mirrors) == 0:
			if _, err := d.upstream(host); err != nil {
				return err
			}
			continue
		case inside != "":
			d.note("%s has its own mirrors; an upstream's endpoints apply to the whole registry", prefix)
			continue
		}
		if err := d.places(host, sources); err != nil {
			return err
		}
	}
	d.block(blocked)
	if len(f.Aliases) > 0 {
		d.note("aliases: clients continue to resolve short names themselves")
	}
	for _, key := range about.Undecoded() {
		d.note("%s: no equivalent", key)
	}
	return nil
}

// block adds a rule that denies pulls of the images with some prefixes. A registry that is not an upstream needs none.
func (d *document) block(prefixes []string) {
	var patterns []string
	for _, prefix := range prefixes {
		host, inside, _ := strings.Cut(prefix, "/")
		switch {
		case !strings.HasPrefix(host, "*.") && d.Upstreams[host] == nil && !config.IsWellKnown(host):
			d.note("%s is blocked, and needs no rule: %s is not an upstream", prefix, host)
		case strings.ContainsAny(inside, ":@"):
			repo := host + "/" + inside[:strings.IndexAny(inside, ":@")]
			patterns = append(patterns, repo)
			d.note("%s is blocked, so all of %s is denied: to block only that image, use tidepool recall instead of the rule", prefix, repo)
		case inside == "" || config.Library(host) && !strings.Contains(inside, "/"): // no repository has this name
			patterns = append(patterns, prefix+"/**")
		default:
			patterns = append(patterns, prefix, prefix+"/**")
		}
	}
	if len(patterns) > 0 { // what matches no rule is refused, so all else has to be allowed
		d.Access.Rules = []rule{
			{Who: "anyone", Deny: []string{"pull"}, On: patterns},
			{Who: "anyone", May: []string{"pull"}},
			localAdmin,
		}
	}
}

// places makes the sources of a registry its endpoints.
func (d *document) places(name string, sources []mirror) error {
	name, err := d.upstream(name)
	if err != nil {
		return err
	}
	var urls []string
	for _, m := range sources {
		host, path, _ := strings.Cut(m.Location, "/")
		host = content.APIHost(host)
		if path != "" {
			path = "/v2/" + path
		}
		urls = append(urls, "https://"+host+path)
		if m.Insecure {
			d.note("%s is insecure: if it has no TLS, use http:// in the endpoints; if only its certificate is untrusted, specify the CA with ca_file",
				host)
		}
		if !m.servesAll() {
			d.note("%s is used for both tags and digests (pull-from-mirror = %q)", host, m.Pull)
		}
	}
	if len(sources) > 1 || sources[0].Location != name {
		d.Upstreams[name].Endpoints = urls
	}
	return nil
}
