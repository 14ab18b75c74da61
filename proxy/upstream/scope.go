package upstream

import (
	"net/http"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// scopeOf decides what an error response applies to. Nothing wider is affected:
//
//	object      only this request fails
//	repository  its cached content is withdrawn, unless control requests show a wider or a narrower cause (denials.go)
//	account     its pulls are blocked, or its credentials are not used
//	endpoint    the circuit breaker counts a failure, or all requests slow down
func (c *registryClient) scopeOf(r *response) chain.Scope {
	marked := markedScope(r)
	switch {
	case r.isLimit():
		return c.scopeOfLimit(r, marked)
	case marked != "":
		return marked
	case r.foreign && r.StatusCode < http.StatusInternalServerError, r.isImpossibleName():
		return chain.Object
	case r.isOutageAs401():
		return chain.Endpoint
	case r.question == forLogin && (r.StatusCode == http.StatusBadRequest || isDenial(r.StatusCode)), r.isLockout():
		return chain.Account
	case isDenial(r.StatusCode):
		return chain.Repository
	case meaningOf(r.StatusCode, r.question).blame:
		return chain.Endpoint
	}
	return chain.Object
}

// scopeOfLimit is the part of scopeOf for rate limits.
func (c *registryClient) scopeOfLimit(r *response, marked chain.Scope) chain.Scope {
	switch {
	case r.foreign:
		return chain.Object
	case c.shared.NoProxy && !r.refusesPull(), r.question == forWrite:
		return chain.Endpoint // a command has no other clients to serve, so it slows down instead of failing
	case marked != "":
		return marked
	case r.refusesPull():
		return chain.Account
	}
	return chain.Endpoint
}

func isDenial(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// markedScope returns the scope that another tidepool has given its error, or "". The header is missing if a proxy strips it or the
// central cache is old. Cache-Status then still shows when it relays the failure of its own upstream, or withholds one image.
func markedScope(r *response) chain.Scope {
	statuses, isTidepool := tidepoolStatus(r)
	if !isTidepool || r.foreign {
		return ""
	}
	if marked := chain.Scope(r.Header.Get(chain.ScopeHeader)); marked.IsKnown() {
		return marked
	}
	isRelayed := strings.HasPrefix(statuses[0], "fwd=uri-miss") && !isDenial(r.StatusCode)
	if reason := tidepoolReason(r); isRelayed || reason == content.ErrNew || reason == content.ErrUnsigned {
		return chain.Object
	}
	return ""
}
