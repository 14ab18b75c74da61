package inuse

import (
	"cmp"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// A name's record lists the images that clients have got for it, newest first. A use is written as a small record of its own, which the
// list merges into the existing one, here and at other members. The merge orders the images by Version.Named, and lets the later time win
// between a use and its end. So a use takes effect only through its times, which may have to be moved past those in the record.
//
// For example, app:1 has moved from A to B, and the record is [B, A]. A node that gets A from a member which has not heard of B only
// renews A, because A was named before B. But if a rule rolls the tag back to A, that use is dated after B, and the record becomes [A, B].

// recordUse records that a client has got an image for a tag or a digest. platform is the client's, if that is known.
func (o *observer) recordUse(req Request, got store.Found, platform string, isBulk bool) {
	was, now := o.records.Find(req.Ref), o.now().UTC()
	if isBulk && IgnoresBulkReads(was) {
		return
	}
	version, isNews := usedVersion(was, got, req.Builder, isBulk, now)
	if !isNews || got.Reason.Is(content.TagSetHere) || !o.isCached(req.Ref, got.Digest) {
		return
	}
	next := Of(req.Ref)
	next.First, next.Used, next.Versions = now, now, []Version{version}
	if was != nil {
		next.Used = system.Later(now, was.Ended.Add(1))
	}
	if was.isRetired() {
		next.Used = system.Later(next.Used, was.Stored.At.Add(1))
	}
	if isBulk {
		next.First = BulkFirst(now)
	} else if was.IsLive(now) {
		next.Uses = was.Uses + 1
	}
	if !was.IsLive(now) || was.Guess == "" {
		seen, _ := o.platforms.Peek(req.Client)
		next.Guess = cmp.Or(platform, seen)
	}
	o.records.put(next)
}

// usedVersion returns the entry for an image that a client has got, and whether it adds anything to the record, which may be nil.
func usedVersion(was *Record, got store.Found, isBuilder, isBulk bool, now time.Time) (v Version, isNews bool) {
	v = Version{Digest: got.Digest, MediaType: got.MediaType, Size: got.Size, Named: got.AsOf.UTC(), Used: now,
		Chosen: isChosen(got.Reason), OnlyBuilt: isBuilder}
	newest, position := was.Newest(), was.IndexOf(got.Digest)
	isKnown, isNewest := position >= 0, position == 0
	isFallback := got.Reason.Is(content.NewerUnavailable)
	followsRegistry := !v.Chosen && !newest.Chosen
	isOutdated := followsRegistry && v.Named.Before(newest.Named) // this member has not heard yet that the tag has moved

	keepsOrder := isNewest || isKnown && (isFallback || isOutdated)
	isRepeat := keepsOrder && (isBuilder || was.mayRun(got.Digest)) && was.coversRead(isBulk)
	switch {
	case isRepeat && !was.IsDue(was.Versions[position].Used, now) && !was.isRetired():
		return v, false
	case isFallback && !isKnown: // the record has dropped it meanwhile, and it must not come back as the newest
		return v, false
	case isFallback: // it says nothing about the tag, so the image keeps its position
		v = was.Versions[position]
		v.Used, v.OnlyBuilt = now, v.OnlyBuilt && isBuilder
	case !followsRegistry || v.Named.IsZero(): // the registry's times do not order what a rule has chosen
		v.Named = system.Later(now, newest.Named.Add(1))
	case !isNewest && v.Named.Equal(newest.Named): // the later use breaks the tie
		v.Named = v.Named.Add(1)
	}
	return v, true
}
