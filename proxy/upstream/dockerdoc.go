package upstream

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// dockerDoc is the part of a config.json with logins.
type dockerDoc struct {
	Auths       map[string]authn.AuthConfig `json:"auths"`
	CredHelpers map[string]string           `json:"credHelpers"`
	CredsStore  string                      `json:"credsStore"`

	revision int // grows whenever the file changes
}

// secretDoc is a Kubernetes Secret as kubectl prints it.
type secretDoc struct {
	Kind       string            `json:"kind"`
	Data       map[string][]byte `json:"data"`
	StringData map[string]string `json:"stringData"`
}

var (
	errNoDockerConfig = errors.New("it is not a docker config.json")
	errYAMLSecret     = errors.New("it is a Secret in YAML: save it with kubectl get secret NAME -o json")
	errOtherSecret    = errors.New("it is a Secret without a .dockerconfigjson: make one with kubectl create secret docker-registry")
)

// readDockerDoc reads a docker config.json, the older .dockercfg, or a Kubernetes Secret that contains one of them. Its
// errors quote nothing of the text, because it contains passwords.
func readDockerDoc(b []byte) (doc dockerDoc, err error) {
	text, err := textfile.Decode(b)
	if err != nil {
		return doc, err
	}
	var secret secretDoc
	if json.Unmarshal(text, &secret) == nil && secret.Kind == "Secret" {
		if text = secret.config(); text == nil {
			return doc, errOtherSecret
		}
	}
	if err := json.Unmarshal(text, &doc); err != nil {
		if strings.Contains(string(text), "\nkind: Secret") {
			return doc, errYAMLSecret
		}
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok && len(text) > 0 {
			line := 1 + strings.Count(string(text[:min(int(syntax.Offset), len(text))]), "\n")
			return doc, fmt.Errorf("%w: line %d is not JSON, which has no comments and no comma after the last entry", errNoDockerConfig, line)
		}
		return doc, errNoDockerConfig
	}
	if doc.Auths == nil && doc.CredHelpers == nil && doc.CredsStore == "" {
		doc.Auths = oldAuths(text)
	}
	return doc, nil
}

// config returns the file in a Secret; nil if there is none.
func (s secretDoc) config() []byte {
	for _, name := range []string{".dockerconfigjson", ".dockercfg"} {
		if text := s.StringData[name]; text != "" {
			return []byte(text)
		}
		if text := s.Data[name]; text != nil {
			return text
		}
	}
	return nil
}

// oldAuths returns the logins of a .dockercfg, whose keys are the servers.
func oldAuths(text []byte) map[string]authn.AuthConfig {
	var entries map[string]json.RawMessage
	if json.Unmarshal(text, &entries) != nil {
		return nil
	}
	all := map[string]authn.AuthConfig{}
	for server, entry := range entries {
		var a authn.AuthConfig
		if json.Unmarshal(entry, &a) == nil && a != (authn.AuthConfig{}) {
			all[server] = a
		}
	}
	return all
}

// lookUp finds the entry of "auths" for a repository at a server with these names: the one with the longest path that
// contains the repository, else the one with the server's exact name, else the longest matching pattern.
func (doc dockerDoc) lookUp(names []string, repo string) (found authn.AuthConfig, ok bool) {
	exact, longest := false, -1
	for _, key := range slices.Sorted(maps.Keys(doc.Auths)) {
		a, name := doc.Auths[key], serverName(key)
		if a == (authn.AuthConfig{}) {
			continue
		}
		host, part, _ := strings.Cut(name, "/")
		switch {
		case slices.Contains(names, host) && (part == "" || strings.HasPrefix(repo+"/", part+"/")):
			if !exact || len(part) > longest {
				found, ok, exact, longest = a, true, true, len(part)
			}
		case !exact && len(name) > longest && slices.ContainsFunc(names, func(n string) bool { return globs(name, n) }):
			found, ok, longest = a, true, len(name)
		}
	}
	return found, ok
}

// globs reports whether a pattern of Kubernetes ("*.azurecr.io", "registry-?.corp:5000") matches a server's name: label
// by label, with the same port or none.
func globs(pattern, name string) bool {
	if !strings.ContainsAny(pattern, "*?[") || strings.Contains(pattern, "/") {
		return false
	}
	labels, parts := strings.Split(pattern, "."), strings.Split(name, ".")
	if len(labels) != len(parts) {
		return false
	}
	for i := range labels {
		if ok, err := path.Match(labels[i], parts[i]); !ok || err != nil {
			return false
		}
	}
	return true
}

// serverName removes what docker's tools add to a server's name in a key of "auths". Any other path is for a part of
// the registry, and stays.
func serverName(key string) string {
	key = strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(key)), "https://"), "http://")
	key = strings.TrimSuffix(key, "/")
	return strings.TrimSuffix(strings.TrimSuffix(key, "/v1"), "/v2")
}

// LacksLogin returns an error if the docker config of c has no login for any of its endpoints and no credential helper
// that may have one. Such an upstream is used anonymously.
func LacksLogin(c Config) error {
	if c.DockerConfig == "" {
		return nil
	}
	d := dockerConfig{path: c.DockerConfig}
	doc, err := d.load()
	if err != nil || doc.CredsStore != "" {
		return nil //nolint:nilerr // New reports it
	}
	var servers []string
	for _, s := range c.Endpoints {
		base, _, err := parseEndpoint(s)
		if err != nil {
			return nil //nolint:nilerr // New reports it
		}
		names := serverNames(originOf(base))
		for key := range doc.Auths {
			host, _, _ := strings.Cut(serverName(key), "/")
			if slices.Contains(names, host) || slices.ContainsFunc(names, func(n string) bool { return globs(host, n) }) {
				return nil
			}
		}
		if slices.ContainsFunc(names, func(n string) bool { return doc.CredHelpers[n] != "" }) {
			return nil
		}
		servers = append(servers, originOf(base).String())
	}
	has := "none"
	if len(doc.Auths) > 0 {
		has = "one for " + strings.Join(slices.Sorted(maps.Keys(doc.Auths)), ", ")
	}
	return fmt.Errorf("%s has no credentials for %s (it has %s): pulls are anonymous", c.DockerConfig, strings.Join(servers, " or "), has)
}
