// Package convert says in tidepool's configuration what that of another program says.
package convert

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Convert reads a configuration of distribution, nginx or podman and returns the same as tidepool's, with comments for what has no
// counterpart. file is its name. The /proc/PID/environ of distribution may precede its configuration.
func Convert(file string, text []byte) ([]byte, error) {
	env, text, err := cutEnvironment(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	d := document{Hosts: map[string]string{}, Upstreams: map[string]*registry{}}
	switch what := string(text); {
	case env == nil && (registriesSetting.MatchString(what) || filepath.Ext(file) == ".toml"):
		d.from = "registries.conf"
		err = d.registriesConf(what)
	case env == nil && strings.Contains(what, "proxy_pass"):
		d.from = "nginx"
		err = d.nginx(what)
	default:
		d.from = "distribution"
		err = d.distribution(text, env)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if port := d.freePort(adminPort); port != adminPort {
		d.Admin = fmt.Sprint("127.0.0.1:", port)
		d.note("the admin listener and the web UI are at %s, because their usual port %d is taken", d.Admin, adminPort)
	}
	return d.write(file)
}

// adminPort is the admin listener's default port, which distribution's image uses for its debug listener.
const adminPort = 5001

// freePort returns the first port, starting at the given one, that no other listener has.
func (d *document) freePort(port int) int {
	taken := append([]string{d.Listen, d.Metrics, oldAddress}, d.occupied...)
	for slices.ContainsFunc(taken, func(a string) bool { return strings.HasSuffix(a, fmt.Sprint(":", port)) }) {
		port++
	}
	return port
}

// document is a configuration that is being written.
type document struct {
	settings
	from     string
	notes    []string // what has no counterpart, or needs a hand
	unneeded []string // settings that tidepool does without
	occupied []string // addresses at which the other program listens while both run
}

// settings are those of tidepool's that others have too, in the order of the manual.
type settings struct {
	Listen  string `yaml:"listen,omitempty"`
	Admin   string `yaml:"admin,omitempty"`
	Metrics string `yaml:"metrics,omitempty"`
	Access  struct {
		TLSCert  string `yaml:"tls_cert,omitempty"`
		TLSKey   string `yaml:"tls_key,omitempty"`
		ClientCA string `yaml:"client_ca,omitempty"`
		URL      string `yaml:"url,omitempty"`
		Htpasswd string `yaml:"htpasswd,omitempty"`
		Rules    []rule `yaml:"rules,omitempty,flow"`
		Open     bool   `yaml:"open,omitempty"`

		PullPrivate string `yaml:"pull_private,omitempty"`
	} `yaml:"access,omitempty"`
	Disk            string               `yaml:"disk,omitempty"`
	DefaultUpstream string               `yaml:"default_upstream,omitempty"`
	WellKnown       *bool                `yaml:"well_known,omitempty"`
	Hosts           map[string]string    `yaml:"hosts,omitempty"`
	Upstreams       map[string]*registry `yaml:"upstreams,omitempty"`
	Bucket          *bucket              `yaml:"bucket,omitempty"`
	Push            struct {
		Gaps bool `yaml:"gaps,omitempty"`
	} `yaml:"push,omitempty"`
	Log struct {
		Level  string `yaml:"level,omitempty"`
		Format string `yaml:"format,omitempty"`
	} `yaml:"log,omitempty"`
}

type registry struct {
	Type        string   `yaml:"type,omitempty"`
	Of          []string `yaml:"of,omitempty,flow"`
	Endpoints   []string `yaml:"endpoints,omitempty,flow"`
	Credentials []login  `yaml:"credentials,omitempty,flow"`
	Realm       []string `yaml:"realm,omitempty,flow"`
	CAFile      string   `yaml:"ca_file,omitempty"`
}

// note records what a person has to know or to do.
func (d *document) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

func (d *document) write(file string) ([]byte, error) {
	var out bytes.Buffer
	fmt.Fprintf(&out, "# From %s (%s). Check it with: tidepool config check FILE\n", content.OneLine(file), d.from)
	text, err := yaml.Dump(d.settings, yaml.WithIndent(2))
	if err != nil {
		return nil, err
	}
	isTakeover := d.Hosts[anyHost] != ""
	wellKnown := "other registries are rejected, as before; without this line docker.io, ghcr.io, quay.io and more are served"
	if isTakeover {
		wellKnown = "without this line, requests for docker.io, ghcr.io, quay.io and more go to those registries instead"
	}
	out.WriteString(strings.Replace(string(text), "well_known: false", "well_known: false # "+wellKnown, 1))
	if name := d.DefaultUpstream; d.WellKnown != nil && d.Upstreams["docker.io"] == nil && d.Upstreams[name].Type == "" {
		d.note("containerd and podman request images by their registry's name, which must be %s here: if that is a mirror of Docker Hub, call it "+
			"docker.io under upstreams and default_upstream, with endpoints: [%s]", name,
			cmp.Or(strings.Join(d.Upstreams[name].Endpoints, ", "), "https://"+name))
	}
	if !isTakeover {
		out.WriteString("\n# Tags of public registries are cached for 5 minutes. To revalidate them on every pull, add: " +
			"tags: [{match: \"**\", fresh: never}]\n")
	}
	if len(d.notes) > 0 {
		out.WriteString("\n# Manual steps, and settings without an equivalent:\n")
	}
	for _, n := range d.notes {
		fmt.Fprintf(&out, "# - %s\n", content.OneLine(n))
	}
	if len(d.unneeded) > 0 {
		fmt.Fprintf(&out, "\n# tidepool needs no setting for: %s\n", content.OneLine(strings.Join(d.unneeded, ", ")))
	}
	return out.Bytes(), nil
}

// upstream adds a registry and returns its name. The address is a location such as HOST/NAMESPACE, or the URL that precedes repository
// names, such as https://HOST/PATH/v2/. Docker Hub has one name and many addresses.
func (d *document) upstream(address string) (name string, err error) {
	isLocation := !strings.Contains(address, "://")
	if isLocation {
		address = "https://" + strings.Replace(address, "/", "/v2/", 1)
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || strings.ContainsAny(u.Host, "$ ") {
		return "", fmt.Errorf("%q is not the URL of a registry", address)
	}
	name = u.Host
	if host := content.CanonicalRegistry(name); host == content.Hub || host == "hub.docker.com" {
		name, u.Scheme, u.Path = "docker.io", "https", ""
	}
	var endpoints []string
	if endpoint := u.Scheme + "://" + u.Host + strings.TrimSuffix(strings.TrimRight(u.Path, "/"), "/v2"); endpoint != "https://"+u.Host {
		endpoints = []string{endpoint}
	}
	for n := 2; !isLocation && d.Upstreams[name] != nil && !slices.Equal(d.Upstreams[name].Endpoints, endpoints); n++ {
		name = fmt.Sprintf("path%d.%s", n, u.Host) // Nexus and Artifactory serve several registries on one host.
	}
	if len(endpoints) == 0 && name != u.Host && name != "docker.io" {
		endpoints = []string{"https://" + u.Host}
	}
	if d.Upstreams[name] == nil {
		d.Upstreams[name] = &registry{Endpoints: endpoints}
	}
	return name, nil
}

type login struct {
	Username     string `yaml:"username"`
	PasswordFile string `yaml:"password_file"`
}

// login gives an upstream a login. Its password is not copied: files of secrets are apart from the configuration.
func (d *document) login(upstream, user, where string) {
	file := "/etc/tidepool/password-" + strings.ReplaceAll(upstream, ":", "-")
	d.Upstreams[upstream].Credentials = []login{{user, file}}
	d.note("save the password from %s in %s", where, file)
}
