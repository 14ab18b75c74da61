package setup

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/deploy"
)

// Mirror is a server that a client asks for the images of a registry, by a file that anybody may have written.
type Mirror struct {
	Client, File string
	Registry     string // empty: all that have no mirror of their own
	URL          string // as the client asks it; its path is left out
	Alone        bool   // the client does not ask the registry itself after an error
	Err          error  // the client cannot use this file, or this part of it

	// Only these two need the server to be a tidepool.
	Prefix string // what the server takes for the beginning of the images' names: a registry, or nothing
	Fault  error  // why the client does not get images there all the same
}

// Mirrors reads the files of the clients below root as the clients do. Files with nothing about mirrors are left out.
func Mirrors(root string) (all []Mirror) {
	for _, name := range clientsHere(root) {
		all = append(all, MirrorsOf(root, name)...)
	}
	return all
}

// MirrorsOf is Mirrors for one client.
func MirrorsOf(root, name string) (all []Mirror) {
	c, err := find(root, name)
	if err != nil {
		return nil
	}
	switch name {
	case "docker":
		all = append(c.dockerMirrors(), c.hostsMirrors()...)
	case "containerd", "nerdctl":
		all = c.hostsMirrors()
	case "podman", "crio":
		all = c.tableMirrors()
	case "k3s":
		all = c.k3sMirrors()
	case "buildkit", "buildx":
		all = c.buildkitMirrors()
	}
	for i, m := range all {
		if m.Err != nil || m.Fault != nil {
			continue
		}
		for _, o := range c.obstacles(deploy.Server{Address: strings.TrimPrefix(m.URL, "http://")}) {
			if !o.partly {
				all[i].Fault = errors.New(o.why)
			}
		}
	}
	return all
}

// mirror is one by the URL, or by the host and port, that stands in a file. Without a scheme the client uses the other one. Its Prefix is
// the path.
func (c client) mirror(file, registry, at, scheme string) Mirror {
	if !strings.Contains(at, "://") {
		at = scheme + "://" + at
	}
	scheme, rest, _ := strings.Cut(at, "://")
	host, path, _ := strings.Cut(rest, "/")
	return Mirror{Client: c.name, File: file, Registry: registry, URL: scheme + "://" + host, Prefix: strings.Trim(path, "/")}
}

// ofContainerd returns m as containerd asks it: it adds /v2 to the path unless that is exact, and names the registry in the query.
func (m Mirror) ofContainerd(exact bool) Mirror {
	parts := strings.FieldsFunc(m.Prefix, func(r rune) bool { return r == '/' })
	if !exact && !strings.HasSuffix("/"+m.Prefix, "/v2") {
		parts = append(parts, "v2")
	}
	switch at := slices.Index(parts, "v2"); {
	case at < 0:
		m.Fault = errors.New("the path has no /v2: use /v2/REGISTRY, or remove override_path")
	case slices.Contains(parts[at+1:], "v2"):
		m.Fault = errors.New("it appends /v2 to the path again: set override_path = true")
	default:
		m.Prefix = cmp.Or(strings.Join(slices.Delete(parts, at, at+1), "/"), m.Registry)
	}
	return m
}

// unusable says of a file that its client cannot use it. That this user may not read it says nothing about the client.
func (c client) unusable(file string, err error) []Mirror {
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return []Mirror{{Client: c.name, File: file, Err: err}}
}

func (c client) dockerMirrors() (all []Mirror) {
	f, err := c.open("/etc/docker/daemon.json")
	if err != nil || blank(f.text) {
		return nil // setup says it where it has written the file
	}
	var said struct {
		Mirrors []string `json:"registry-mirrors"`
	}
	if err := json.Unmarshal([]byte(strings.TrimPrefix(f.text, bom)), &said); err != nil {
		return c.unusable(f.path, fmt.Errorf("docker does not start with it: %w", err))
	}
	for _, at := range said.Mirrors {
		m := c.mirror(f.path, "docker.io", at, "http")
		if !strings.HasPrefix(at, "http://") && !strings.HasPrefix(at, "https://") {
			m.Err = fmt.Errorf("docker does not start with the mirror %q: use http://%[1]s, or https:// if the server has TLS", at)
		}
		if why := c.untrustedMirror(deploy.Server{Address: m.URL}); why != "" {
			m.Fault = errors.New(why)
		}
		if m.Prefix != "" && (m.Prefix != "docker.io" || c.isHere() && runningDocker() == nil) {
			m.Fault = fmt.Errorf("the mirror has the path /%s: docker either does not start with it, or appends /v2 to it; use only %s", m.Prefix, m.URL)
		}
		all = append(all, m)
	}
	return all
}

// hostsFile is a hosts.toml as containerd reads it.
type hostsFile struct {
	Server string
	hostOptions
	Host map[string]hostOptions
}

type hostOptions struct {
	Capabilities []string
	OverridePath bool `toml:"override_path"`
}

// pulls reports whether containerd gets content from the host.
func (o hostOptions) pulls() bool { return o.can("pull") }

func (o hostOptions) can(capability string) bool {
	return len(o.Capabilities) == 0 || slices.ContainsFunc(o.Capabilities, func(c string) bool { return strings.EqualFold(c, capability) })
}

// hostsMirrors reads the hosts.toml files. What containerd does not understand it passes over, and asks the registry itself.
func (c client) hostsMirrors() (all []Mirror) {
	dir, err := c.locate(deploy.CertsDir(c.name))
	if err != nil {
		return nil
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*", "hosts.toml"))
	for _, file := range files {
		registry := registryOfDir(filepath.Base(filepath.Dir(file)))
		var said hostsFile
		meta, err := toml.DecodeFile(file, &said)
		if err == nil {
			err = c.passesOver(said, meta)
		}
		if err == nil && c.name != "docker" && c.failsOnIPv6(read(file)) {
			err = errors.New("containerd 1 does not accept an IPv6 address in a table name: use a host name")
		}
		if err != nil {
			all = append(all, c.unusable(file, fmt.Errorf("%s ignores it, and contacts the registry directly: %w", c.name, err))...)
			continue
		}
		_, last, _ := strings.Cut(c.mirror(file, registry, said.Server, "https").URL, "://")
		itself := slices.Contains([]string{"", registry, content.HubAPI}, last)
		hosts := slices.Sorted(maps.Keys(said.Host))
		if !itself {
			hosts = append(hosts, said.Server)
		}
		for _, at := range hosts {
			options, isHost := said.Host[at]
			if !isHost {
				options = said.hostOptions
			}
			m := c.mirror(file, registry, at, "https").ofContainerd(options.OverridePath)
			m.Alone = !itself || !said.pulls()
			if !options.pulls() {
				m.Fault = fmt.Errorf(`it pulls nothing there with the capabilities %q: use ["pull", "resolve"]`, options.Capabilities)
			} else if !options.can("resolve") {
				m.Fault = fmt.Errorf(`it resolves tags at the registry with the capabilities %q, which bypasses recalls and admit rules: `+
					`use ["pull", "resolve"]`, options.Capabilities)
			}
			all = append(all, m)
		}
	}
	return all
}

// passesOver says why containerd does not use a hosts.toml.
func (c client) passesOver(said hostsFile, meta toml.MetaData) error {
	if c.containerd > 0 && c.containerd < containerd20 && !meta.IsDefined("host") {
		return errors.New("containerd 1 needs a table [host], which may be empty")
	}
	for _, o := range append(slices.Collect(maps.Values(said.Host)), said.hostOptions) {
		for _, capability := range o.Capabilities {
			known := slices.Contains([]string{"pull", "resolve", "push"}, strings.ToLower(capability))
			if !known && (!strings.EqualFold(capability, "referrers") || c.containerd > 0 && c.containerd < containerd22) {
				return fmt.Errorf("it does not know the capability %q", capability)
			}
		}
	}
	return nil
}

// registryOfDir is the registry that a directory of hosts.toml is for.
func registryOfDir(name string) string {
	if host, port, ok := strings.Cut(strings.TrimSuffix(name, "_"), "_"); ok && name != "_default" {
		return host + ":" + port
	}
	return strings.TrimPrefix(name, "_default")
}

// scheme is the one of a server that has TLS or not.
func scheme(plain bool) string {
	if plain {
		return "http"
	}
	return "https"
}

func (c client) k3sMirrors() (all []Mirror) {
	f, err := c.open("/etc/rancher/k3s/registries.yaml")
	if err != nil {
		return nil
	}
	said, _, err := readYAML(f.text)
	if err != nil {
		return c.unusable(f.path, fmt.Errorf("k3s does not start with it: %w", err))
	}
	alone := strings.Contains(read(c.find("/etc/rancher/k3s/config.yaml")), "disable-default-registry-endpoint: true")
	registries := at(said, []string{"mirrors"})
	for _, name := range slices.Sorted(maps.Keys(registries)) {
		urls, _ := listAt(said, []string{"mirrors", name, "endpoint"})
		for _, u := range urls {
			m := c.mirror(f.path, strings.TrimPrefix(name, "*"), fmt.Sprint(u), "https")
			m.Alone = alone
			all = append(all, m.ofContainerd(m.Prefix != ""))
		}
	}
	return all
}

func (c client) buildkitMirrors() (all []Mirror) {
	f, err := c.open(deploy.Files(c.name, deploy.Server{})[0].Path)
	if err != nil {
		return nil
	}
	var said struct {
		Registry map[string]struct {
			Mirrors []string
			HTTP    *bool // not said: only of this machine itself
		}
	}
	if _, err := toml.Decode(f.text, &said); err != nil {
		return c.unusable(f.path, fmt.Errorf("buildkitd does not start with it: %w", err))
	}
	for _, name := range slices.Sorted(maps.Keys(said.Registry)) {
		for _, at := range said.Registry[name].Mirrors {
			host, _, _ := strings.Cut(at, "/")
			plain := said.Registry[host].HTTP
			here := strings.HasPrefix(host, "127.") || strings.HasPrefix(host, "localhost:")
			m := c.mirror(f.path, name, at, scheme(plain != nil && *plain || plain == nil && here))
			m.Prefix = cmp.Or(m.Prefix, name) // it names the registry in the query
			all = append(all, m)
		}
	}
	return all
}
