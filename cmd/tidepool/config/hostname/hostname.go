// Package hostname knows which names of registries are spellings of the same one, such as ghcr.io and ghcr.io:443.
package hostname

import (
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const defaultPort = ":443"

// Spellings returns the names for REGISTRY/REPOSITORY that a pattern is compared with: as given, and without the default port. A pattern
// that spells out HOST:443 also gets that name, whereas *:443/** must not match every registry.
func Spellings(name, pattern string) []string {
	registry, repo, _ := strings.Cut(name, "/")
	registry = content.CanonicalRegistry(registry)
	if isHost := content.CanonicalRegistry(registry+defaultPort) == registry; !isHost {
		return []string{name}
	}
	names := []string{name, registry + "/" + repo}
	if withPort := registry + defaultPort + "/"; strings.HasPrefix(pattern, withPort) {
		names = append(names, withPort+repo)
	}
	return names
}

// DifferByPort reports whether two names are the same but for the default port.
func DifferByPort(a, b string) bool { return a+defaultPort == b || a == b+defaultPort }

// others returns all names that have the same canonical name as a registry.
func others(registry string) (all []string) {
	for _, host := range []string{content.CanonicalRegistry(registry), content.HubIndex, content.HubAPI, content.OldHubName} {
		for _, name := range []string{host, host + defaultPort} {
			if name != registry && content.CanonicalRegistry(name) == content.CanonicalRegistry(registry) {
				all = append(all, name)
			}
		}
	}
	return all
}

// Ambiguous returns the canonical names that several of the configured registries share. Those may have different credentials and rules.
func Ambiguous(configured []string) (names []string) {
	for _, name := range configured {
		if slices.ContainsFunc(others(name), func(other string) bool { return slices.Contains(configured, other) }) {
			names = append(names, content.CanonicalRegistry(name))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Preferred returns a function that maps each spelling of a registry to the one that is configured, or else to the canonical one.
func Preferred(configured []string) func(registry string) string {
	names := map[string]string{}
	for _, name := range configured {
		names[content.CanonicalRegistry(name)] = name
	}
	for _, name := range configured {
		names[name] = name // several spellings may be configured
	}
	return func(registry string) string {
		for _, spelling := range []string{registry, content.CanonicalRegistry(registry)} {
			if name, ok := names[spelling]; ok {
				return name
			}
		}
		return content.CanonicalRegistry(registry)
	}
}
