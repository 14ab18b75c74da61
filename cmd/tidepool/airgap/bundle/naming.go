package bundle

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Names says how images of other tools are named where their archive does not say it, or not for others to use.
type Names struct {
	Base     string // the repository, with or without a tag, of images without one; or another name for a single image
	Registry string // the registry of all images, in place of their own
	Own      string // the registry of images that were made here (localhost/app); empty: Registry must be set for them
	StandIn  string // the hosted registry that answers for all others; a registry's directory keeps every name and digest there
}

// naming gives images of other tools complete names.
type naming struct {
	Names
	used    bool // an image has its name from Base
	unnamed []string
	local   []string // images whose registry is this machine
}

// err returns an error if an image has no name.
func (n *naming) err() error {
	if len(n.unnamed) > 0 {
		return fmt.Errorf("it does not record the repository of %s: specify it, as in --name docker.io/library/app (or app:1, if there is no tag "+
			"either)",
			strings.Join(n.unnamed, ", "))
	}
	if len(n.local) > 0 {
		return fmt.Errorf("%s is named after the host it was built on, not after a registry: specify --registry NAME for all images of the archive",
			strings.Join(n.local, ", "))
	}
	return nil
}

// complete returns the complete name for what an archive says: a name as docker writes it, only a tag, or nothing.
func (n *naming) complete(text string) string {
	if strings.ContainsAny(text, "/:@") {
		return n.place(dockerName(text))
	}
	n.used = true
	base, tag := n.place(dockerName(n.Base)), ""
	if at := strings.LastIndexByte(base, ':'); at > strings.LastIndexByte(base, '/') {
		base, tag = base[:at], base[at+1:]
	}
	tag = cmp.Or(text, tag)
	if base == "" || tag == "" {
		n.unnamed = append(n.unnamed, cmp.Or(text, "an image without a tag"))
		return ""
	}
	return base + ":" + tag
}

// isTakeover reports whether the clients of the registry that is being imported will come to this server instead.
func (n *naming) isTakeover() bool {
	return n.StandIn != "" && n.StandIn == strings.TrimSuffix(n.Base, "/") && n.Registry == ""
}

// storedRepository returns the complete name of a repository in a registry's directory, which does not record the registry itself.
func (n *naming) storedRepository(repo string) string {
	if n.isTakeover() {
		return n.StandIn + "/" + repo
	}
	if _, _, hasHost := content.CutHost(repo); !hasHost && n.Base != "" {
		repo = strings.TrimSuffix(n.Base, "/") + "/" + repo
	}
	return dockerName(repo)
}

// innerRegistry matches a part of a repository's name that is a registry. A dot is not enough: users are named john.doe.
var innerRegistry = regexp.MustCompile(`:\d+$|\.(io|com|org|net|dev|aws|cloud|corp|internal|lan|local|test)$`)

// publicRegistry matches registries that do not serve others under their names. In gcr.io/google.com/app, google.com is a part of the project.
var publicRegistry = regexp.MustCompile(`(^|\.)(gcr\.io|pkg\.dev|docker\.io|ghcr\.io|quay\.io|gitlab\.com|k8s\.io)$`)

// place puts a complete name under the registry that is meant.
func (n *naming) place(name string) string {
	registry, repo, _ := strings.Cut(name, "/")
	inside, _, hasMore := strings.Cut(repo, "/")
	nested := hasMore && !publicRegistry.MatchString(registry) &&
		(innerRegistry.MatchString(inside) || isThisMachine(registry) && strings.Contains(inside, "."))
	switch {
	case name == "":
		return ""
	case nested && (n.Registry != "" || isThisMachine(registry)): // HOST/ghcr.io/org/app, as a tidepool serves it
		return n.place(dockerName(repo))
	case n.Registry != "":
		if registry == "docker.io" {
			repo = strings.TrimPrefix(repo, "library/")
		}
		return n.Registry + "/" + repo
	case !isThisMachine(registry):
		return name
	case n.Own != "":
		return n.Own + "/" + repo
	}
	n.local = append(n.local, name)
	return name
}

// isThisMachine reports whether a registry's name is that of the machine where it is used.
func isThisMachine(registry string) bool {
	host, _, _ := strings.Cut(registry, ":")
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// rename gives the only image of an archive another name than the archive does.
func (a *Foreign) rename(n *naming) error {
	images := slices.SortedFunc(maps.Values(a.tags), func(x, y content.Digest) int { return strings.Compare(x.String(), y.String()) })
	tagged := slices.DeleteFunc(slices.Collect(maps.Keys(a.tags)), func(name string) bool { return strings.Contains(name, "@") })
	if len(slices.Compact(images)) != 1 || len(tagged) > 1 {
		return errors.New("its images have names, and --name is for a single image: remove it, or use --registry NAME for all of them")
	}
	n.local = nil
	old, name := append(tagged, slices.Sorted(maps.Keys(a.tags))...)[0], n.place(dockerName(n.Base))
	if at := strings.IndexAny(path.Base(old), ":@"); at >= 0 && !strings.Contains(path.Base(name), ":") {
		name += path.Base(old)[at:]
	}
	a.tags = map[string]content.Digest{name: images[0]}
	return nil
}

// dockerName returns the complete form of a name, by docker's rules.
func dockerName(text string) string {
	if text == "" {
		return ""
	}
	host, repo, _ := content.CutHost(text)
	if host == content.HubIndex {
		host = content.Hub
	}
	return host + "/" + content.WithLibrary(host, repo)
}
