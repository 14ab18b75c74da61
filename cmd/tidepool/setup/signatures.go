package setup

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/deploy"
)

// lostSignatures reports the entries in registries.d that no longer apply: Podman and CRI-O look up an image's signatures by the name
// that it has at the mirror.
func (c client) lostSignatures(to deploy.Server) (all []obstacle) {
	machine, user := c.machineAndUser()
	find := func(name string) string { return cmp.Or(user.find(name), machine.find(name)) }
	policy := read(find("/etc/containers/policy.json"))
	dir := find("/etc/containers/registries.d")
	if dir == "" {
		return nil
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.yaml"))
	scopes := map[string]any{}
	for _, file := range files {
		config, _, _ := readYAML(read(file))
		maps.Copy(scopes, at(config, []string{"docker"}))
		scopes["."] = cmp.Or(scopes["."], config["default-docker"]) // the parent of all names
	}
	for _, t := range tablesIn([]string{c.find(registriesDir + "/tidepool.conf")}) {
		for _, scope := range slices.Sorted(maps.Keys(scopes)) {
			entry := at(scopes, []string{scope})
			mirrored := to.HostPort() + "/" + deploy.PathName(t.Prefix) + strings.TrimPrefix(scope, t.Prefix)
			switch {
			case t.Prefix == to.HostPort() || !strings.HasPrefix(scope+"/", t.Prefix+"/"):
			case strings.Contains(policy, "sigstoreSigned") && usesAttachments(scopes, scope) && !usesAttachments(scopes, mirrored):
				all = append(all, obstacle{fmt.Sprintf("the signatures of %s will not be found: repeat its entry in %s under the name %s",
					scope, dir, mirrored), true})
			case strings.Contains(policy, "signedBy") && cmp.Or(entry["lookaside"], entry["sigstore"]) != nil && scopes[mirrored] == nil:
				all = append(all, obstacle{fmt.Sprintf("the GPG signatures of %s will not be found: leave %s out of --registry, or pull it through a "+
					"name under the server's hosts: and repeat its entry in %s under that name", scope, t.Prefix, dir), true})
			}
		}
	}
	return all
}

// usesAttachments reports whether the closest entry for a name enables sigstore attachments.
func usesAttachments(scopes map[string]any, name string) bool {
	enabled, isSet := at(scopes, []string{name})["use-sigstore-attachments"].(bool)
	if isSet || name == path.Dir(name) {
		return enabled
	}
	return usesAttachments(scopes, path.Dir(name))
}
