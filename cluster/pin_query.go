package cluster

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// pinnedPath is for POST requests that return a member's pins: pinsRequest → pinsResponse. They change nothing.
const pinnedPath = "/v1/pinned"

type pinsRequest struct {
	Scopes []transport.Object `json:"scopes"` // tags, digests or repositories
}

type pinsResponse struct {
	Pins [][]transport.Pin `json:"pins"` // for each scope, the pins that a purge of it would affect, without their parts
}

const (
	// pinnedTimeout is the timeout for a member's response. It is short because a user waits.
	pinnedTimeout = 2 * time.Second
	// maxScopes is the maximum number of scopes per request. maxPinned is the maximum number of pins per scope. One
	// pin shows that a scope is pinned, but pins of rules of members that are gone should all be removed at once. With
	// names of the maximum length, a response has three quarters of maxReplySize.
	maxScopes, maxPinned = 40, 64
)

// PinnedAt is a pin of a member, without its parts. The member has made it or keeps a copy (see HomeOf).
type PinnedAt struct {
	cache.Pin
	Member string
	Scope  int // index of the requested scope
}

// Pinned asks all other members for their pins in some scopes: tags, digests or repositories. silent has the members
// that did not respond in time or do not support the request.
func (r *Remotes) Pinned(ctx context.Context, v *membership.View, scopes []content.Ref) (pins []PinnedAt, silent []string) {
	others := without(slices.Collect(maps.Values(v.Members)), v.Self)
	found, answered := make([][]PinnedAt, len(others)), make([]bool, len(others))
	transport.Each(others, func(i int, m Member) error {
		found[i], answered[i] = r.pinnedAt(ctx, m, scopes)
		return nil
	})
	for i, m := range others {
		pins = append(pins, found[i]...)
		if !answered[i] {
			silent = append(silent, m.Name)
		}
	}
	slices.SortStableFunc(pins, func(a, b PinnedAt) int { return a.Scope - b.Scope })
	slices.Sort(silent)
	return pins, silent
}

// pinnedAt asks one member, up to maxScopes at a time.
func (r *Remotes) pinnedAt(ctx context.Context, m Member, scopes []content.Ref) (pins []PinnedAt, ok bool) {
	for from := 0; from < len(scopes); from += maxScopes {
		var q pinsRequest
		var a pinsResponse
		for _, s := range scopes[from:min(from+maxScopes, len(scopes))] {
			q.Scopes = append(q.Scopes, transport.ObjectOf(s, 0))
		}
		ctx, cancel := context.WithTimeout(ctx, r.pool().Timeout(pinnedTimeout))
		err := r.clientOf(m).Post(ctx, pinnedPath, q, &a)
		cancel()
		if err != nil || len(a.Pins) != len(q.Scopes) {
			return pins, false
		}
		for i, list := range a.Pins {
			for _, doc := range list[:min(len(list), maxPinned)] {
				if p, err := doc.Decode(); err == nil {
					pins = append(pins, PinnedAt{Pin: p, Member: m.Name, Scope: from + i})
				}
			}
		}
	}
	return pins, true
}

// pinned responds with this member's pins.
func (t *CopyReceiver) pinned(_ context.Context, body *json.Decoder) (any, error) {
	var q pinsRequest
	if err := body.Decode(&q); err != nil || len(q.Scopes) > maxScopes {
		return nil, transport.ErrInvalidRequest
	}
	a := pinsResponse{Pins: make([][]transport.Pin, len(q.Scopes))}
	for i, x := range q.Scopes {
		scope, err := x.Scope()
		if err != nil {
			return nil, err
		}
		pins := t.Store.PinsIn(scope)
		for _, p := range pins[:min(len(pins), maxPinned)] {
			p.Parts = nil
			a.Pins[i] = append(a.Pins[i], transport.PinOf(p))
		}
	}
	return a, nil
}

// HomeOf returns the member that made the pin and the owner's name there.
func HomeOf(p PinnedAt) (member, owner string) { return homeOf(p.Pin, p.Member) }
