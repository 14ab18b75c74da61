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
func (p *pushHandler) checkImport(resp *response, action access.Action) error {
	if action == access.Delete || p.mayImport(resp) {
		return nil
	}
	if resp.r.Header.Get(content.ImportHeader) != "" {
		return refuse(denied, "%q is not an upstream of this tidepool: "+
			"add it under upstreams in its configuration, or switch tidepool offline while you import",
			resp.parsed.ref.Registry)
	}
	return refuse(denied, "%q is not an upstream of this tidepool: to host its images, start tidepool with --hosted %[1]s", resp.parsed.ref.Registry)
}

// mayImport reports whether a request is of an import that may fill its registry.
func (p *pushHandler) mayImport(resp *response) bool {
	return resp.r.Header.Get(content.ImportHeader) != "" && p.accepts(resp.parsed.ref)
}

// refuseIfNothingImported returns err, or the refusal of a registry without an upstream of which no member has anything.
func (p *pushHandler) refuseIfNothingImported(resp *response, err error) error {
	registry := resp.parsed.ref.Registry
	isMissingImport := errors.Is(err, content.ErrNotFound) && p.handler.hasNoUpstream(registry)
	if !isMissingImport || fromMember(resp.r) || p.mayImport(resp) {
		return err
	}
	if some, e := p.repositoriesAfter(resp.r, registry, "", 1); len(some) > 0 || e != nil {
		return err
	}
	return notUpstream(registry)
}
