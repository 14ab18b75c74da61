package fetch

import (
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// After a failure, a request that an earlier response can stand in for is not repeated for MinBackoff. A registry may ask for a longer
// pause, up to MaxBackoff.
const (
	MinBackoff = 5 * time.Second
	MaxBackoff = 5 * time.Minute
)

// InBackoff reports whether the registry has recently failed this request, or has limited all requests.
func (f *Fetcher) InBackoff(req Request) bool {
	return f.backoff.IsActive(req.Key()) || f.backoff.IsActive(registryKey(req))
}

// StartBackoff pauses requests after a failure. A pull rate limit pauses only this tag, for as long as it would have been fresh, because
// other tags can still be revalidated with HEAD. Any other rate limit pauses all requests to the registry.
func (f *Fetcher) StartBackoff(req Request, err error) {
	key := req.Key()
	wait := MinBackoff
	switch limit, isLimited := errors.AsType[*content.LimitedError](err); {
	case !isLimited:
	case limit.Of == content.LimitOnPulls:
		wait = max(wait, f.policy.FreshUnderLimit(req.Ref))
		if !limit.Until.IsZero() {
			wait = max(MinBackoff, min(wait, time.Until(limit.Until)))
		}
	default:
		key = registryKey(req)
		wait = max(wait, time.Until(limit.Until))
	}
	f.backoff.Begin(key, min(wait, MaxBackoff))
}

// EndBackoff ends the pause for one request.
func (f *Fetcher) EndBackoff(req Request) { f.backoff.End(req.Key()) }

// EndRegistryBackoff ends the pause for all requests of req's caller to its registry.
func (f *Fetcher) EndRegistryBackoff(req Request) { f.backoff.End(registryKey(req)) }

func registryKey(req Request) content.RequestKey {
	return content.RequestKey{Ref: Ref{Registry: req.Ref.Registry}, Caller: req.Caller}
}
