// Package names decides what the name of an image means under a configuration, for every route, command and page.
//
// There are two steps. Resolve reads only the configuration, so it reveals no tags and needs no authentication. It returns the places
// where a client's pull looks, in order, and content.Route follows them as that pull does. With hosts: {"*": NAME} one text can also have
// several meanings: redis:7 is NAME/redis:7 for a client that names this server, but NAME/library/redis:7 for a node that uses it as a
// mirror. Locate chooses among those by looking at what is stored.
package names

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy"
)

// Resolver resolves names under one configuration.
type Resolver struct {
	parser      proxy.Names // accepts only what is configured
	candidates  func(content.Ref) ([]content.Ref, error)
	hasImported func(registry string) bool
}

// New returns the Resolver for a configuration. hasImported reports whether images of a registry were imported, and is nil outside a server.
func New(cfg config.Config, hasImported func(registry string) bool) *Resolver {
	if hasImported == nil {
		hasImported = func(string) bool { return false }
	}
	n := proxy.Names{Upstreams: map[string]proxy.Upstream{}, Default: cfg.DefaultUpstream, Hosts: cfg.Hosts,
		Forward: cfg.Forward(), Any: cfg.AnyUpstream}
	for name, u := range cfg.Upstreams {
		n.Upstreams[name] = proxy.Upstream{Library: config.Library(name), Prefix: u.Prefix || u.Type != config.Registry, Callers: cfg.AsksCallers(name),
			Virtual: u.Type == config.Virtual, CallersIfDown: cfg.CallersIfDown(name) > 0}
	}
	if cfg.TakesOldHubName() {
		n.Upstreams[content.OldHubName] = proxy.Upstream{Callers: cfg.AsksCallers(content.Hub)}
	}
	for _, name := range cfg.Aliased() {
		n.Upstreams[name] = proxy.Upstream{Library: config.Library(name), Callers: cfg.AsksCallers(name)}
	}
	// This server may have replaced a registry and imported its images. Their names then keep meaning those images.
	n.IsOwn = func(host string) bool { return isOwnHost(&cfg, host) && !hasImported(host) }
	return &Resolver{parser: n, candidates: cfg.Candidates(), hasImported: hasImported}
}

// Parser returns the parser of clients' requests. It also accepts registries that are not configured, which may have imported images.
func (r *Resolver) Parser() *proxy.Names {
	n := r.parser
	n.Imported = true
	return &n
}

// IsUpstream reports whether the configuration lists a registry, as an upstream or in an alias.
func (r *Resolver) IsUpstream(registry string) bool {
	_, ok := r.parser.Upstreams[registry]
	return ok
}

// Name is what a text means.
type Name struct {
	Ref    content.Ref   // the complete name, before aliases and virtual upstreams
	Places []content.Ref // where the image may be stored, in the order in which pulls look
	// Meanings is nil unless clients reach different repositories with the text. The first has Ref, and Places has the places of all.
	Meanings []Name

	unconfigured error // about a registry that the configuration does not allow
	hasImported  func(registry string) bool
}

// Unknown returns the error that a pull gets if the registry is neither configured nor imported, and otherwise nil. For a registry that
// is not configured, it may ask other members.
func (n Name) Unknown() error {
	if n.unconfigured == nil || n.hasImported(n.Ref.Registry) {
		return nil
	}
	return n.unconfigured
}

// Repository returns the name without its tag and digest.
func (n Name) Repository() Name {
	whole := n
	whole.Ref, whole.Places, whole.Meanings = n.Ref.Repository(), nil, nil
	for _, place := range n.Places {
		whole.Places = append(whole.Places, place.Repository())
	}
	for _, meaning := range n.Meanings {
		whole.Meanings = append(whole.Meanings, meaning.Repository())
	}
	return whole
}

// Resolve returns what the text for a single image means, at any registry: see Name.Unknown. If the name is valid but the configuration
// gives it no place, Ref is set despite the error.
func (r *Resolver) Resolve(text string) (Name, error) {
	name, err := r.resolveFirstMeaning(text)
	if err != nil {
		return name, err
	}
	return r.withMeanings(name, text), nil
}

// ResolveAt is Resolve for a name without a scheme, from a client that reaches this server at a host, which hosts: may map to an upstream.
func (r *Resolver) ResolveAt(host, name string) (Name, error) {
	host = strings.ToLower(host)
	at := *r
	at.parser.IsOwn = func(given string) bool { return r.parser.IsOwn(given) || given == host && !r.hasImported(host) }
	if upstream := r.upstreamAt(host); upstream != "" && !strings.HasPrefix(name, host+"/") {
		name = within(upstream, name)
	}
	return at.Resolve(name)
}

// Configured returns the repository of a name without tag and digest. Only a registry of the configuration counts, as for prefetching.
func (r *Resolver) Configured(name string) (registry, repo string, err error) {
	return r.parser.Image(name)
}

// AsWritten returns the repository of a name for a command that cannot ask a server. This host's own address then means nothing special,
// because any registry may be there.
func (r *Resolver) AsWritten(name string) (repo content.Ref, err error) {
	parser := r.parser
	parser.IsOwn = nil
	repo.Kind = content.KindManifest
	repo.Registry, repo.Repo, err = parser.Image(name)
	return repo, err
}

func (r *Resolver) resolveFirstMeaning(text string) (name Name, err error) {
	item, err := imagename.Parse(text)
	if err == nil && !item.One() {
		err = fmt.Errorf("%q matches several images: specify each by its tag", text)
	}
	if err != nil {
		return name, err
	}
	registry, repo, unconfigured := r.parser.Image(item.Name)
	if unconfigured != nil {
		if registry, repo, err = r.Parser().Image(item.Name); err != nil {
			return name, err
		}
	}
	ref := content.Ref{Registry: registry, Repo: repo, Kind: content.KindManifest, Tag: item.Tag, Digest: item.Digest}
	name = Name{Ref: ref, unconfigured: unconfigured, hasImported: r.hasImported}
	name.Places, err = r.Places(ref)
	return name, err
}

// withMeanings adds to a name what its text means to other kinds of clients.
func (r *Resolver) withMeanings(name Name, text string) Name {
	meanings := []Name{name}
	for _, other := range r.parser.StandIns(imagename.Clean(text)) {
		meaning, err := r.resolveFirstMeaning(other)
		if err == nil && !slices.ContainsFunc(meanings, func(m Name) bool { return m.Ref == meaning.Ref }) {
			meanings = append(meanings, meaning)
			name.Places, name.Meanings = slices.Concat(name.Places, meaning.Places), meanings
		}
	}
	return name
}

// Places returns where an object may be stored, after aliases and virtual upstreams. The error says why pulls look nowhere.
func (r *Resolver) Places(ref content.Ref) (places []content.Ref, err error) {
	if r.candidates != nil {
		places, err = r.candidates(ref)
	}
	if len(places) == 0 {
		places = []content.Ref{ref}
	}
	return places, err
}

// upstreamAt returns the upstream to which hosts: maps a host in lower case, or "".
func (r *Resolver) upstreamAt(host string) string {
	return cmp.Or(r.parser.Hosts[host], r.parser.Hosts[(&url.URL{Host: host}).Hostname()])
}

// within returns the name of a path at an upstream. The path may begin with that upstream already.
func within(upstream, path string) string {
	return upstream + "/" + strings.TrimPrefix(path, upstream+"/")
}
