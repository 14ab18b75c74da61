package claims

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// Members that were lost to each other may each have taken a push to the same tag. An immutable tag then keeps the earlier image, any other
// the later one. The other image stays under its digest, as if the tag had been pushed again.

// tagAt is a tag as one member has it.
type tagAt struct {
	cache.Version
	member granter
}

// settleConflicts finds the tags that were pushed on both sides, and stores what follows from that. all has the entries of all members.
func (a *attempt) settleConflicts(ctx context.Context, all latest) error {
	members := append([]granter{a.own}, a.others...)
	since, apart := time.Now(), false
	for _, g := range members {
		if from, was := a.roster.Apart(g.grant.Member); was && g.Sum != 0 {
			since, apart = slices.MinFunc([]time.Time{since, from}, time.Time.Compare), true
		}
	}
	if !apart {
		return nil
	}
	tags := map[string][]tagAt{}
	for _, g := range members {
		for _, v := range g.versions {
			if v.Owner == cache.PushOwner && v.Tag != "" && !v.Removed && !all.isRemoved(v) {
				tags[v.Tag] = append(tags[v.Tag], tagAt{v, g})
			}
		}
	}
	for _, images := range tags {
		slices.SortFunc(images, func(x, y tagAt) int { return x.At.Compare(y.At) })
		last := images[len(images)-1]
		immutable := a.replica.IsImmutable(last.Name(a.x.repo))
		i := slices.IndexFunc(images, func(earlier tagAt) bool {
			// A member that has moved the tag knowingly keeps the earlier image.
			return earlier.Digest != last.Digest && (immutable || earlier.At.After(since)) &&
				!slices.ContainsFunc(last.member.versions, func(v cache.Version) bool { return v.Digest == earlier.Digest && !v.At.Before(earlier.At) })
		})
		if i < 0 {
			continue
		}
		kept, other := last, images[i]
		if immutable {
			kept, other = other, kept
		}
		if err := a.settle(ctx, kept, other); err != nil {
			return err
		}
	}
	return nil
}

// settle stores one image as the latest of its tag, and keeps another one under its digest.
func (a *attempt) settle(ctx context.Context, kept, other tagAt) error {
	e := cache.Entries{Manifests: map[content.Digest][]byte{}}
	for _, image := range []tagAt{other, kept} {
		one, err := a.entriesOf(ctx, image.member, []cache.Version{image.Version})
		if err != nil {
			return err
		}
		if len(one.Pins) != 1 {
			return errOutbid
		}
		e.Pins = append(e.Pins, one.Pins[0])
		maps.Copy(e.Manifests, one.Manifests)
	}
	name, at := kept.Name(a.x.repo), system.Later(time.Now(), a.x.nextTime())
	a.x.noteTime(at)
	replaced, tag := &e.Pins[0], &e.Pins[1]
	*replaced = cache.Pin{
		Ref: name.At(other.Digest), Owner: cache.UnusedOwner, Unused: cache.Replaced, At: at, Subject: replaced.Subject, Parts: replaced.Contents(),
	}
	tag.At, tag.Parts[0].AsOf = at, at
	a.storedOnlyHere(a.x)
	if err := a.replica.Merge(ctx, a.x.repo, e); err != nil {
		return err
	}
	a.log.Warn("members accepted different images for a tag during a partition; the other image stays available by digest",
		zap.Stringer("tag", name), zap.Stringer("kept", kept.Digest), zap.Stringer("other", other.Digest))
	a.roster.AddConflict(roster.Conflict{Tag: name.String(), Kept: kept.Digest.String(), Other: other.Digest.String(), At: time.Now()})
	a.signal()
	return nil
}
