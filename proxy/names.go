package proxy

import (
	"cmp"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Names maps the names in requests to upstream registries. Unless Any is set, Hosts["*"] stands in for all registries that are not
// configured.
type Names struct {
	Upstreams map[string]Upstream // by configured name in lower case: "docker.io", "registry.corp:5000", "all"
	Default   string              // upstream for names without a host; "": such names are refused
	Hosts     map[string]string   // Host headers, in lower case, with or without a port, and their upstreams
	Forward   map[string]string   // hosts and their upstreams, for clients that use tidepool as HTTP proxy
	Any       bool                // also allow registries that are not configured, by their host name
	Imported  bool                // registries that are not configured may have images that were imported

	// IsOwn reports whether clients reach this server at HOST or HOST:PORT, so that an image's name may begin with it. Optional.
	IsOwn func(host string) bool
}

// Upstream has the settings of an upstream registry that the parser needs.
type Upstream struct {
	Library bool // names of one component are under library/, as on Docker Hub
	Prefix  bool // a path may begin with its name, although that does not look like a host
	Callers bool // the client's own login is sent to it
	Virtual bool // it stands for other upstreams

	// CallersIfDown says that credentials may have a saved permission during an outage, so a client that sent none is challenged.
	CallersIfDown bool
}

// place has the parts of a request that may name an upstream registry or a repository, as the client sent them.
type place struct {
	ns     param
	byHost string // the upstream that the request's host maps to; "": none
	outer  string // the path component before /v2/; "": none
	name   string // the path between /v2/ and the verb

	// isResolved is set for another member's request. Its registry is the one that stores the content, so nothing stands in for it.
	isResolved bool
}

// resolve returns the registry and the repository that a request names. The registry comes from the ns parameter, then
// from a configured Host, then from the path. If ns, Host or the component before /v2/ named it, the rest of the path
// is the repository. A first component that repeats the registry is removed, because clients whose mirror URL has a
// path send both.
func (n *Names) resolve(p place) (registry, repo string, err error) {
	registry, err = n.outside(p)
	switch {
	case err != nil:
		return "", "", err
	case registry == "":
		registry, repo, err = n.byPath(p)
	default:
		repo = n.trimRegistry(registry, p.name)
	}
	return registry, n.library(registry, repo), err
}

// outside returns the registry that a request names outside of the repository's name; "": none.
func (n *Names) outside(p place) (string, error) {
	outer, err := n.byOuter(p)
	switch {
	case err != nil:
		return "", err
	case p.ns.given && p.ns.text == "":
		return "", refuse(nameInvalid, "the parameter ns is empty: name a registry, as in ns=docker.io, or leave it out")
	case p.ns.given:
		ns := strings.ToLower(p.ns.text)
		return n.named(cmp.Or(n.standIn(p, ns), ns))
	case p.byHost != "":
		return n.named(p.byHost)
	}
	return outer, nil
}

// Image parses an image name without tag and digest, by the same rules as docker. The name may begin with an address of this server.
func (n *Names) Image(name string) (registry, repo string, err error) {
	host, path := n.CutOwnHost(name)
	registry, repo, err = n.resolve(place{byHost: n.byHost(host), name: path})
	if err != nil {
		return "", "", err
	}
	return registry, repo, checkRepo(repo, name)
}

// CutOwnHost separates this server's address from the beginning of an image's name. If there is none, host is empty. The name of an
// upstream always means that upstream.
func (n *Names) CutOwnHost(name string) (host, path string) {
	host, path, more := strings.Cut(name, "/")
	if _, isUpstream := n.configured(host); more && content.IsHost(host) && !isUpstream && n.IsOwn != nil && n.IsOwn(host) {
		return host, path
	}
	return "", name
}

// byPath splits an image name by docker's rules. The first component is the registry if there is a second one, and if
// it looks like a host or is the name of an upstream with Prefix. Otherwise the name belongs to the default upstream.
func (n *Names) byPath(p place) (registry, repo string, err error) {
	first, rest, more := strings.Cut(p.name, "/")
	switch standIn := n.standIn(p, first); {
	case more && content.IsHost(first) && standIn != "":
		return standIn, p.name, nil
	case more && content.IsHost(first), more && n.Upstreams[first].Prefix:
		registry, err = n.named(first)
		return registry, rest, err
	case n.Default == "":
		return "", "", refuse(nameUnknown, "%q does not name a registry, and this instance has no default one: "+
			"put the registry first, as in ghcr.io/org/image, or set default_upstream", p.name)
	default:
		return n.Default, p.name, nil
	}
}

// standIn returns the upstream that answers in place of a registry that is not configured, or "".
func (n *Names) standIn(p place, registry string) string {
	upstream := n.Hosts["*"]
	if upstream == "" || n.Any || p.isResolved {
		return ""
	}
	if _, ok := n.configured(registry); ok || registry == content.ListsRegistry {
		return ""
	}
	return upstream
}

// StandIns returns the names under which Hosts["*"] serves an image's name, or nil if it does not. A node that uses this server as its
// mirror requests the path alone, with Docker Hub's library/, whereas other clients request the whole name.
func (n *Names) StandIns(name string) []string {
	standIn := n.Hosts["*"]
	host, path, _ := content.CutHost(name)
	if _, isUpstream := n.Upstreams[host]; standIn == "" || isUpstream {
		return nil
	}
	if own, _ := n.CutOwnHost(name); own != "" {
		return nil
	}
	path = content.WithLibrary(content.CanonicalRegistry(host), path)
	return []string{standIn + "/" + path, standIn + "/" + host + "/" + path}
}

// byOuter returns the upstream that the path component before /v2/ names.
func (n *Names) byOuter(p place) (string, error) {
	if p.outer == "" {
		return "", nil
	}
	if _, ok := n.configured(p.outer); !ok && !content.IsHost(p.outer) {
		return "", errRoute
	}
	return n.named(cmp.Or(n.standIn(p, p.outer), p.outer))
}

// byHost returns the upstream that the Host header is configured for, or "".
func (n *Names) byHost(host string) string {
	if len(n.Hosts) == 0 {
		return ""
	}
	host = strings.ToLower(host)
	if u, ok := n.Hosts[host]; ok {
		return u
	}
	return n.Hosts[host[:max(0, strings.LastIndexByte(host, ':'))]]
}

// named returns the canonical name of registry s, or an error if it is not allowed.
func (n *Names) named(s string) (string, error) {
	if u, ok := n.configured(s); ok {
		return u, nil
	}
	if (n.Any || n.Imported) && validHost(s) {
		return content.CanonicalHub(s), nil
	}
	if n.Any {
		return "", refuse(nameInvalid, "%q is not the host name of a registry", s)
	}
	return "", notUpstream(s)
}

func notUpstream(registry string) error {
	return refuse(denied, "%q is not an upstream of this tidepool: "+
		"add it under upstreams, or set any_upstream: true; if it only begins a repository's name, map this host to an upstream under hosts:", registry)
}

// configured returns the canonical name of s and whether it is a configured upstream.
func (n *Names) configured(s string) (string, bool) {
	if _, ok := n.Upstreams[s]; ok {
		return s, true
	}
	c := content.CanonicalHub(s)
	_, ok := n.Upstreams[c]
	return c, ok
}

// trimRegistry removes the first component of name if it repeats the registry.
func (n *Names) trimRegistry(registry, name string) string {
	first, rest, more := strings.Cut(name, "/")
	if c, _ := n.configured(first); more && content.IsHost(first) && c == registry {
		return rest
	}
	return name
}

func (n *Names) library(registry, repo string) string {
	if n.Upstreams[registry].Library && !strings.Contains(repo, "/") {
		return "library/" + repo
	}
	return repo
}
