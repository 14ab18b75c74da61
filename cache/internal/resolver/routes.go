package resolver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// The hints of a content.Route are kept in a list that all members share, because in an outage any of them has to find the way to a tag.

const (
	// A hint is renewed for as long as its image is stored, and forgotten some days after that.
	renewRoutes  = 3 * 24 * time.Hour
	forgetRoutes = 10 * 24 * time.Hour
)

// RouteHint is a hint of a content.Route. It is not changed once it is in the list.
type RouteHint struct {
	Name    string    `json:"name"`
	Text    string    `json:"text,omitempty"`
	Changed time.Time `json:"changed"`
	Renewed time.Time `json:"renewed"`
}

var noRoute = &RouteHint{}

// Key implements keyed.Entry.
func (h *RouteHint) Key() string { return cmp.Or(h, noRoute).Name }

// Check implements keyed.Entry.
func (h *RouteHint) Check() error {
	if h.Key() == "" || h.Changed.IsZero() {
		return errors.New("it lacks the name or the time")
	}
	return nil
}

// Merge returns the later text. A renewal never brings an earlier one back.
func (h *RouteHint) Merge(other *RouteHint) *RouteHint {
	if cmp.Or(other.Changed.Compare(h.Changed), cmp.Compare(h.Text, other.Text), other.Renewed.Compare(h.Renewed)) > 0 {
		return other
	}
	return h
}

func (r *Resolver) openRoutes() *keyed.List[*RouteHint] {
	list, err := keyed.Open[*RouteHint](r.disk.In("routes.jsonl"), nil)
	if err != nil {
		r.log.Error("cannot read which members of virtual upstreams have served which tags: pull them again before an outage", zap.Error(err))
	}
	return list
}

// Routes returns the hints, for other members.
func (r *Resolver) Routes() *keyed.List[*RouteHint] { return r.routes }

// Hint returns the text for a key, or "".
func (r *Resolver) Hint(key string) string {
	name, isRoute := strings.CutPrefix(key, content.RouteHint)
	if !isRoute {
		return r.catalog.Hint(key)
	}
	h, _ := r.routes.Get(name)
	return cmp.Or(h, noRoute).Text
}

// LeaveHint sets the text for a key.
func (r *Resolver) LeaveHint(key, text string) {
	name, isRoute := strings.CutPrefix(key, content.RouteHint)
	if !isRoute {
		r.catalog.LeaveHint(key, text)
		return
	}
	now := r.policy.Now().UTC()
	was, _ := r.routes.Get(name)
	if was = cmp.Or(was, noRoute); was.Text != text || now.Sub(was.Renewed) > renewRoutes {
		_, _ = r.routes.Merge(&RouteHint{name, text, system.Later(now, was.Changed.Add(1)), now}) // it is valid
	}
}

// maxUnneededRoutes bounds the hints for images that are not stored.
const maxUnneededRoutes = 20_000

// pruneRoutes renews the hints that are still needed, and forgets the others once they are old or too many. Whether a hint is needed
// depends on what is stored, so a wrong clock cannot make it forget one.
func (r *Resolver) pruneRoutes() {
	now := r.policy.Now().UTC()
	all := r.routes.All()
	slices.SortFunc(all, func(a, b *RouteHint) int { return b.Renewed.Compare(a.Renewed) })
	unneeded := 0
	for _, h := range all {
		age := now.Sub(h.Renewed)
		switch {
		case age <= renewRoutes && len(all) <= maxUnneededRoutes:
		case !r.needsRoute(h):
			unneeded++
			if age > forgetRoutes || unneeded > maxUnneededRoutes {
				r.routes.ForgetIf(h.Name, func(current *RouteHint) bool { return current == h })
			}
		case age > renewRoutes:
			_, _ = r.routes.Merge(&RouteHint{h.Name, h.Text, h.Changed, now}) // the list has checked it
		}
	}
}

// needsRoute reports whether a hint leads to something that this member could serve in an outage.
func (r *Resolver) needsRoute(h *RouteHint) bool {
	registry, name, _ := strings.Cut(h.Name, "/")
	repo, tag, isTag := strings.Cut(name, ":")
	place := Ref{Registry: registry, Repo: repo}.Tagged(tag)
	switch {
	case h.Text == "":
		return false
	case !isTag:
		return r.permissions.Access.HasServed(place) || len(r.pins.NamedTags(place)) > 0
	}
	d := r.LastNamed(place)
	return r.inUse.HasServed(place) && r.inUse.IsActive(place) || !d.IsZero() && !r.IsEvicted(place.At(d))
}

// Route returns the route through the places of a name, as a client without credentials of its own takes it.
func (r *Resolver) Route(ctx context.Context, places []Ref) content.Route {
	return content.Route{
		Places: places, Hints: r, StandsIn: r.StandsIn, DeniedIsMissing: r.policy.DeniedIsMissing, IsHosted: r.policy.HostedOrInBucket,
		IsSure: func(place Ref) bool { return r.IsKnownToExist(content.RequestOf(ctx, place)) },
	}
}

// StandsIn tells a content.Route whether place may serve a name although the skipped places are unreachable.
func (r *Resolver) StandsIn(ctx context.Context, skipped []Ref, place Ref, isOffline bool) bool {
	rule := r.StandInRule.Load()
	return rule != nil && (*rule)(ctx, skipped, place, isOffline)
}

// IsKnownToExist implements cache.Cache.Sure.
func (r *Resolver) IsKnownToExist(req Request) bool {
	if req.Ref.Mutable() {
		return r.tags.IsFresh(req)
	}
	if r.permissions.IsGranted(req) {
		return true
	}
	_, isInManifest := r.fetcher.SizeOf(req)
	return isInManifest
}

// IsEvicted reports whether an image has lost its manifest or a layer. Manifests are small, and outlive their layers by far.
func (r *Resolver) IsEvicted(image Ref) bool {
	if !r.disk.Holds(image.Digest) {
		return true
	}
	_, blobs := r.catalog.Contents(image.Digest)
	return slices.ContainsFunc(blobs, func(d Digest) bool {
		return !r.disk.Holds(d) && r.policy.IsHomeOf(image.Blob(d)) && r.permissions.Access.IsConfirmed(Request{Ref: image.Blob(d)})
	})
}
