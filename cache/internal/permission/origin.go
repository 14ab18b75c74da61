package permission

import (
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// A public repository may hold content that is not public: pushed images, and what only the credentials have fetched. This file tells them
// apart, for clients that may have only what the registry would give them.

// OriginOf returns the origin of what the cache has just found for a tag, a digest or a list.
func (p *Permissions) OriginOf(ref Ref, found store.Found) content.Origin {
	publicity, isTracked := p.policy.Visibility().Publicity(ref)
	confirmed := found.AsOf
	if store.IsContent(ref) {
		sent, isPushed := p.sentAt(ref.At(found.Digest), publicity)
		switch {
		case isPushed:
			return content.PushedOrigin
		case !sent.IsZero(), found.Reason != nil: // the time of a tag says nothing about an image that stands in for its own
			confirmed = sent
		}
	} else if confirmed.IsZero() { // The list was put together here, and marks its entries.
		return content.PublicOrigin
	}
	isPublic := publicity.At(confirmed) && (!confirmed.IsZero() || len(publicity.Unproven) == 0)
	if isTracked && !isPublic {
		return content.UnprovenOrigin
	}
	return content.PublicOrigin
}

// sentAt returns when the registry confirmed some content, or zero if that is not known here.
func (p *Permissions) sentAt(ref Ref, publicity content.Publicity) (at time.Time, isPushed bool) {
	req := Request{Ref: ref}
	if p.IsLocal(ref) {
		at, isLastCopy := p.LastCopySent(ref)
		return at, !isLastCopy
	}
	mayBeOthersPush := ref.Kind == content.KindManifest && p.policy.Clustered() && !p.policy.HostedOrInBucket(ref.Registry)
	if mayBeOthersPush && !p.Access.IsConfirmed(req) { // Another member has named it for a tag.
		if at, isLastCopy := p.Access.lastCopy(ref); isLastCopy {
			return at, false
		}
		if p.policy.Visibility().HadPushes(ref) || p.store.Catalog.Hint(originKey(ref)) == unmarkedCopy {
			return at, true
		}
	}
	if len(publicity.Unproven) == 0 {
		return at, false // The time does not matter, and cache hits come through here.
	}
	arriving, _ := p.secondhand.Peek(req.Key())
	return publicity.Latest(p.Access.ConfirmedAt(req), arriving), false
}

// LastCopySent reports whether local content has come from its registry rather than from a push, and when if that is known.
func (p *Permissions) LastCopySent(ref Ref) (at time.Time, isLastCopy bool) {
	if at, ok := p.Access.lastCopy(ref); ok {
		return at, true
	}
	if !p.policy.EverPrivate(ref.Registry) && p.Access.IsProven(ref.Registry, ref.Digest) { // otherwise the proof may be a private repository's
		return at, true
	}
	if p.policy.Visibility().HadPushes(ref) || p.pins.HasPushes(ref.Repository()) {
		return at, false
	}
	publicity := p.policy.Publicity(ref)
	pins := p.pins.Holds(ref) // They were restored or replicated, and there were no pushes that they could have pinned.
	for _, pin := range pins {
		at = publicity.Latest(at, confirmationOf(pin))
	}
	return at, len(pins) > 0
}

// confirmationOf returns when the registry confirmed a pinned tag, or else when the pin was made.
func confirmationOf(pin hosted.Pin) time.Time {
	for _, part := range pin.Parts {
		if part.Ref == pin.Ref && !part.AsOf.IsZero() {
			return part.AsOf
		}
	}
	return pin.At
}

// noteLocalOrigin saves what a member has said about its local copy, because a replica of a pin and the record of a tag outlast a restart.
func (p *Permissions) noteLocalOrigin(ref Ref, a content.Answer, isTag bool) {
	_, isKnown := p.Access.lastCopy(ref)
	switch {
	case isKnown && isTag:
	case a.LastCopy && isTag: // AsOf is that of the tag
		p.Access.noteLastCopy(ref, time.Time{})
	case a.LastCopy:
		p.Access.noteLastCopy(ref, a.AsOf)
	case isTag:
		p.store.Catalog.RenewHint(originKey(ref), unmarkedCopy)
	}
}

// unmarkedCopy is the hint for a manifest that another member has only locally, and not as a last copy. Other hints are times.
const unmarkedCopy = "local"

func originKey(ref Ref) string {
	return catalog.OriginHint + ref.Digest.Key() + ref.Registry + "/" + ref.Repo
}

// noteLastCopy records that the registry has sent content for which there is no confirmation anymore. at is zero if it is not known.
func (a *Access) noteLastCopy(ref Ref, at time.Time) {
	a.catalog.RenewHint(originKey(ref), strconv.FormatInt(system.Later(at, time.Unix(0, 0)).UnixNano(), 10))
}

func (a *Access) lastCopy(ref Ref) (at time.Time, ok bool) {
	nanos, err := strconv.ParseInt(a.catalog.Hint(originKey(ref)), 10, 64)
	if nanos > 0 {
		at = time.Unix(0, nanos)
	}
	return at, err == nil
}

// ConfirmPublic records that the registry has just served content to an anonymous request, and with a manifest its parts.
func (p *Permissions) ConfirmPublic(ref Ref, size int64) {
	req, at := Request{Ref: ref}, p.policy.Publicity(ref).DateAsPublic(p.policy.Now())
	p.Access.put(req, accessRecord{at: at, size: size})
	p.local.Remove(req.Key())
	if ref.Kind == content.KindManifest {
		manifests, blobs := p.store.Catalog.Contents(ref.Digest)
		p.Access.Renew(ref, append(manifests, blobs...), at)
	}
}

// IsPartOfPublic reports whether a public manifest of the same repository refers to some content.
func (p *Permissions) IsPartOfPublic(ref Ref) bool {
	publicity := p.policy.Publicity(ref)
	for _, parent := range p.store.Catalog.ParentsOf(ref.Digest) {
		if at := p.Access.ConfirmedAt(Request{Ref: ref.Repository().At(parent)}); !at.IsZero() && publicity.At(at) {
			return true
		}
	}
	return false
}
