package proxy

import (
	"errors"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// A site without a connection gets images of registries that its configuration may not name. tidepool import fills such a
// registry while tidepool is offline. Clients can pull what is there, also when tidepool is online again. Nobody else is
// asked for it. A registry of which nothing was imported is refused.

// hasNoUpstream reports whether a registry is not configured, so that it has only what was imported.
func (h *Handler) hasNoUpstream(registry string) bool {
	if !h.Names.Imported || registry == "" || h.Names.Any && registry != content.ListsRegistry {
		return false
	}
	_, ok := h.Names.configured(registry)
	return !ok
}

// checkImport returns an error if a client may not change a registry without an upstream. What is there may be deleted.
func (h *Handler) checkImport(a *response, action access.Action) error {
	if action == access.Delete || h.mayImport(a) {
		return nil
	}
	if a.r.Header.Get(content.ImportHeader) != "" {
		return refuse(denied, "%q is not an upstream of this tidepool: "+
			"add it under upstreams in its configuration, or switch tidepool offline while you import",
			a.parsed.ref.Registry)
	}
	return refuse(denied, "%q is not an upstream of this tidepool: to host its images, start tidepool with --hosted %[1]s", a.parsed.ref.Registry)
}

// mayImport reports whether a request is of an import that may fill its registry.
func (h *Handler) mayImport(a *response) bool {
	return a.r.Header.Get(content.ImportHeader) != "" && h.Pushes != nil && h.Pushes.Takes(a.parsed.ref.Registry) == nil
}

// refuseIfNothingImported returns err, or the refusal of a registry without an upstream of which no member has anything.
func (h *Handler) refuseIfNothingImported(a *response, err error) error {
	registry := a.parsed.ref.Registry
	if !errors.Is(err, content.ErrNotFound) || fromMember(a.r) || !h.hasNoUpstream(registry) || h.mayImport(a) {
		return err
	}
	if some, e := h.repositoriesAfter(a, registry, "", 1); len(some) > 0 || e != nil {
		return err
	}
	return notUpstream(registry)
}
