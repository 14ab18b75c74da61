package proxy

import (
	"errors"
	"slices"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

var errNothingHosted = errors.New("this registry only serves pulls: to host images, start tidepool with --hosted apps.corp and push to " +
	"HOST:PORT/apps.corp/NAME. Pushes are never forwarded; if a hosts.toml redirects them, see tidepool setup docker --no-fallback")

// parseChange parses and authorizes a request that changes a repository.
func (p *pushHandler) parseChange(resp *response, action access.Action) (err error) {
	if resp.parsed, err = p.handler.Names.read(resp.r); err != nil {
		return err
	}
	if resp.parsed.root {
		return refuse(routeUnknown, "name the repository to push to")
	}
	return p.selectTarget(resp, action)
}

// selectTarget picks the first of a name's candidates that accepts pushes, and authorizes the client for it.
func (p *pushHandler) selectTarget(resp *response, action access.Action) error {
	h, requested := p.handler, resp.parsed.ref
	if h.hasNoUpstream(requested.Registry) {
		if err := p.checkImport(resp, action); err != nil {
			return err
		}
		return h.authorize(resp, action)
	}
	if len(p.Hosted) == 0 && !p.accepts(requested) {
		return p.errPullsOnly(resp, action, errNothingHosted)
	}
	if err := h.resolveCandidates(resp); err != nil {
		return err
	}
	refs := resp.parsed.allRefs()
	i := slices.IndexFunc(refs, p.accepts)
	pullsFindIt := p.isHosted(requested.Registry) || i == 0 && p.isHosted(refs[0].Registry)
	if requested.Registry == h.Names.Default && !pullsFindIt && !h.Names.namesRegistry(resp.parsed.place) {
		resp.parsed.ref = requested
		return p.errNoRegistryNamed(resp)
	}
	if i < 0 {
		return p.errPullsOnly(resp, action, p.Takes(refs[0].Registry))
	}
	resp.parsed.ref = refs[i]
	resp.parsed.candidates = nil
	resp.parsed.behind = refs[i+1:]
	return h.authorize(resp, action)
}

// errPullsOnly rejects a change to a registry that accepts none here. reason is for a client that has addressed tidepool directly.
func (p *pushHandler) errPullsOnly(resp *response, action access.Action, reason error) error {
	switch {
	case p.handler.isProxied(resp.r):
		return refuse(readOnly, "this proxy only serves pulls, so pushes must bypass it: unset HTTPS_PROXY for the push, or add %s to NO_PROXY",
			short(resp.r.Host)).with("Allow", "GET, HEAD")
	case action == access.Delete && len(p.Hosted) == 0:
		return errMethod
	}
	return refuse(readOnly, "%v", reason).with("Allow", "GET, HEAD")
}

// errNoRegistryNamed rejects a push that would go to the default registry only because it names none. The default exists for mirror
// clients, which omit the registry from their pulls, and is unlikely to be where the user wants the image.
func (p *pushHandler) errNoRegistryNamed(resp *response) error {
	suggested := repository(resp.parsed.ref)
	if len(p.Hosted) > 0 {
		suggested = p.Hosted[0] + "/" + resp.parsed.name
	}
	return refuse(denied, "%q does not say which registry it is for: push it as %s/%s", resp.parsed.name, resp.r.Host, suggested)
}
