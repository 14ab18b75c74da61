package proxy

import (
	"net/http"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// isSigner reports whether a client may read a pushed manifest that lacks a required signature, as it must to push, sign or delete it. That
// takes the push permission. The User-Agent can only take it away, so that nodes with that permission still do not run unsigned images.
func (p *pushHandler) isSigner(resp *response, ref content.Ref) bool {
	if p.Pushes == noPushes || ref.Kind != content.KindManifest || !p.Store.RequiresSignature(ref) || p.pullsToRun(resp, ref) {
		return false
	}
	if fromMember(resp.r) {
		return field(resp.r, signedOnlyHeader) == ""
	}
	_, may := p.mayPush(resp, ref)
	return may
}

// pullsToRun reports whether a request is part of a runtime's pull, directly or through a site. A runtime's push sends HEAD requests too, but
// not to a mirror, where a success would let it fetch the digest from the registry.
func (p *pushHandler) pullsToRun(resp *response, ref content.Ref) bool {
	isAtMirror := resp.parsed.ns.given && !fromMember(resp.r) && !p.isHosted(ref.Registry)
	return resp.isSite() || resp.clientKind().has(runs) && (resp.r.Method != http.MethodHead || isAtMirror)
}
