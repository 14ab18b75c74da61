package server

import (
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy"
)

// ImageName returns the function that finds the registry and the repository of an image's name without tag and digest.
func ImageName(cfg config.Config) func(name string) (registry, repo string, err error) {
	return names(cfg).Image
}

// importedName is ImageName that also takes registries that are not configured: they may have imported images.
func importedName(cfg config.Config) func(name string) (registry, repo string, err error) {
	n := clientNames(cfg)
	return n.Image
}

// clientNames returns the names for clients' requests.
func clientNames(cfg config.Config) proxy.Names {
	n := names(cfg)
	n.Imported = true
	return *n
}

// names returns the upstreams' names for reading requests.
func names(cfg config.Config) *proxy.Names {
	n := &proxy.Names{Upstreams: map[string]proxy.Upstream{}, Default: cfg.DefaultUpstream, Hosts: cfg.Hosts,
		Forward: cfg.Forward(), Any: cfg.AnyUpstream}
	for name, u := range cfg.Upstreams {
		n.Upstreams[name] = proxy.Upstream{Library: config.Library(name), Prefix: u.Prefix || u.Type != config.Registry, Callers: cfg.AsksCallers(name)}
	}
	for _, name := range cfg.Aliased() {
		n.Upstreams[name] = proxy.Upstream{Library: config.Library(name), Callers: cfg.AsksCallers(name)}
	}
	return n
}
