package content

import "strings"

// Docker Hub's names.
const (
	Hub        = "docker.io"               // in the names of images; the host itself serves web pages
	HubAPI     = "registry-1.docker.io"    // the host that serves its images
	HubIndex   = "index.docker.io"         // clients rewrite it to Hub, and store their credentials under it
	OldHubName = "registry.hub.docker.com" // some images are still named after it; clients take it for another registry
)

// IsHost reports whether the first component of an image's name is a registry, by Docker's rule: it has a dot or a colon, or is localhost.
func IsHost(component string) bool {
	return strings.ContainsAny(component, ".:") || component == "localhost"
}

// CutHost splits an image's name by Docker's rule. If the name has no registry, as in redis or bitnami/redis, the host is Hub.
func CutHost(name string) (host, path string, found bool) {
	if host, path, more := strings.Cut(name, "/"); more && IsHost(host) {
		return host, path, true
	}
	return Hub, name, false
}

// WithLibrary returns the repository that a path means at a registry: at Docker Hub, redis is library/redis.
func WithLibrary(registry, path string) string {
	if registry == Hub && !strings.Contains(path, "/") {
		return "library/" + path
	}
	return path
}

// CanonicalHub returns Hub for HubAPI and HubIndex, and other names unchanged. Unlike OldHubName, these two cannot be configured as
// registries of their own.
func CanonicalHub(registry string) string {
	if registry == HubAPI || registry == HubIndex {
		return Hub
	}
	return registry
}

// APIHost returns the host that serves a registry's images.
func APIHost(registry string) string {
	if registry == Hub {
		return HubAPI
	}
	return registry
}

// CanonicalRegistry returns the same name for all spellings of a registry: a host without :443, and Hub for Docker Hub's other hosts.
func CanonicalRegistry(name string) string {
	host, _ := strings.CutSuffix(name, ":443")
	switch {
	case CanonicalHub(host) == Hub, host == OldHubName:
		return Hub
	case IsHost(host) && !strings.Contains(host, ":"):
		return host
	}
	return name // without its port, it could not begin an image's name
}
