package proxy

import (
	"context"
	"net/http"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// readPull parses and authorizes a pull, and stores the result in resp.parsed. It returns the context for the calls to the Store.
//
// It is not inlined, because the stack frame of serve stays allocated for as long as a client reads its response.
//
//go:noinline
func (h *Handler) readPull(resp *response) (context.Context, error) {
	if err := checkReadOnly(resp.r); err != nil {
		return nil, err
	}
	ctx, err := h.checkLoop(resp.r)
	if err != nil {
		return nil, err
	}
	if err := h.parsePull(resp); err != nil {
		return nil, err
	}
	if !resp.parsed.root {
		if err := resp.applyAgent(); err != nil {
			return nil, err
		}
		if err := h.authorize(resp, access.Pull); err != nil {
			return nil, err
		}
		resp.reuse = h.reuseOf(resp)
	}
	return resp.withDryRun(h.withRevalidation(ctx, resp)), nil
}

// parsePull turns the URL into a reference, and applies aliases and virtual upstreams to it.
func (h *Handler) parsePull(resp *response) (err error) {
	if resp.parsed, err = h.Names.read(resp.r); err != nil {
		return err
	}
	// If the ns parameter selected the registry, the response must confirm it (distribution-spec, "Registry Proxying").
	if resp.parsed.ns.given && !resp.parsed.root {
		resp.set("Oci-Namespace", resp.parsed.ns.text)
	}
	return h.resolveCandidates(resp)
}

// checkReadOnly rejects anything but a GET or HEAD request without a body.
func checkReadOnly(r *http.Request) error {
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		return errMethod
	case r.ContentLength != 0:
		return errBody
	}
	return nil
}
