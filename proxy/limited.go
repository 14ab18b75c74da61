package proxy

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Fallback says whether a client asks the upstream registry directly after an error response.
type Fallback string

// The values of Fallback, as far as the request shows it.
const (
	FallbackNo    Fallback = "no"    // the name leads to tidepool only
	FallbackMaybe Fallback = "maybe" // depends on the client's configuration, which a request does not show
	FallbackYes   Fallback = "yes"   // always
)

// limited changes r, the error for an upstream's rate limit, so that this client stops.
func (a *response) limited(r *httpError) *httpError {
	client := a.clientKind()
	first, _, more := strings.Cut(a.parsed.name, "/")
	a.refused = &Refused{Client: client.name, Fallback: client.fallback.other}
	switch {
	case tunnelOf(a.r) != nil:
		a.refused.Fallback = FallbackNo // to the client, this is the registry itself
	case a.parsed.ns.given:
		a.refused.Fallback = client.fallback.mirrored
	case more && content.IsHost(first):
		a.refused.Fallback = client.fallback.named
	}
	r.status, r.code = client.status, client.code
	return r
}

// Refusals returns every value that Refused may have.
func Refusals() (all []Refused) {
	for _, client := range libraries() {
		values := []Fallback{FallbackNo, client.fallback.mirrored, client.fallback.named, client.fallback.other} // no: in a tunnel
		slices.Sort(values)
		for _, fallback := range slices.Compact(values) {
			all = append(all, Refused{client.name, fallback})
		}
	}
	return all
}

// Refused describes a client that was refused because of an upstream's rate limit.
type Refused struct {
	Client   string // one of a fixed set of client kinds
	Fallback Fallback
}

const (
	// Each waiting request needs a goroutine and a connection, about 30 KiB, and an upstream request afterwards. Even
	// if all nodes of a site start at once, they have fewer pulls of uncached content than this.
	maxWaiting = 512
	// Requests that wait for the same moment are spread over this time, because the upstream may limit bursts too.
	maxJitter = time.Second
)

// waitForLimit waits until the rate limit in err ends. It reports whether to try again. It returns at once if the limit
// ends too late or too many requests wait already. The error is set if the client left.
//
//go:noinline
func (h *Handler) waitForLimit(ctx context.Context, a *response, err error) (bool, error) {
	var l *content.LimitedError
	if a.headerSent || !errors.As(err, &l) || l.Until.IsZero() {
		return false, err
	}
	wait := max(0, time.Until(l.Until))
	left := h.Hold - time.Since(a.began) // the upstream's response may have taken a while already
	if h.Hold <= 0 || wait > left {
		return false, err
	}
	defer h.waiting.Add(-1)
	if h.waiting.Add(1) > maxWaiting {
		return false, err
	}
	began := time.Now()
	defer func() { a.waited = time.Since(began) }()
	err = system.Sleep(ctx, wait+rand.N(min(maxJitter, left-wait)+1))
	return err == nil, err
}
