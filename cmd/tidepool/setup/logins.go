package setup

import (
	"encoding/json"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Logins returns those of some registries at which the host below root has a login that a client may use.
func Logins(root string, registries []string) []string {
	var hosts []string
	for _, file := range authFiles(root) {
		var doc struct{ Auths, CredHelpers map[string]json.RawMessage }
		if text, err := textfile.Read(file); err != nil || json.Unmarshal(text, &doc) != nil {
			continue // the client cannot use it either
		}
		for _, server := range slices.AppendSeq(slices.Collect(maps.Keys(doc.Auths)), maps.Keys(doc.CredHelpers)) {
			host, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(server, "https://"), "http://"), "/")
			if host == content.HubIndex || host == content.HubAPI {
				host = content.Hub
			}
			hosts = append(hosts, host)
		}
	}
	return slices.DeleteFunc(slices.Clone(registries), func(name string) bool {
		host, _, _ := strings.Cut(name, "/")
		return !slices.Contains(hosts, host)
	})
}

// authFiles returns where Podman, nerdctl and the kubelet look for credentials. Files for all users also apply to the one who has run sudo.
func authFiles(root string) (files []string) {
	homes := []string{filepath.Join(root, "root")}
	files = []string{filepath.Join(root, "run/containers/0/auth.json"), filepath.Join(root, "var/lib/kubelet/config.json")}
	if filepath.Clean(root) == "/" {
		home, _ := os.UserHomeDir() // without one, it has no files
		homes = []string{home}
		files = append(files, os.Getenv("REGISTRY_AUTH_FILE"), filepath.Join(os.Getenv("XDG_RUNTIME_DIR"), "containers/auth.json"),
			filepath.Join(os.Getenv("DOCKER_CONFIG"), "config.json"))
		if caller, err := user.Lookup(os.Getenv("SUDO_USER")); err == nil {
			homes, files = append(homes, caller.HomeDir), append(files, filepath.Join("/run/user", caller.Uid, "containers/auth.json"))
		}
	}
	for _, home := range homes {
		files = append(files, filepath.Join(home, ".config/containers/auth.json"), filepath.Join(home, ".docker/config.json"))
	}
	return slices.DeleteFunc(files, func(file string) bool { return !filepath.IsAbs(file) && !strings.HasPrefix(file, filepath.Clean(root)) })
}

// Direct returns those of some registries that a client can still pull from directly, because no file confines it to a server.
func Direct(root, name string, registries []string) []string {
	mirrors := MirrorsOf(root, name)
	return slices.DeleteFunc(slices.Clone(registries), func(registry string) bool {
		return slices.ContainsFunc(mirrors, func(m Mirror) bool { return (m.Registry == registry || m.Registry == "") && m.Alone })
	})
}
