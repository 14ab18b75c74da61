package cache

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/vanished"
)

// If a registry deletes a tag, this cache may have the last copy of its image. This file records such tags, vanished_keep.go keeps their
// content, and vanished_check.go finds those that no client asks for. Whether clients still get them, outlives decides.

// VanishedRecord says that a registry has deleted a tag.
type VanishedRecord = vanished.Record

type vanishedTags struct {
	list    *KeyedList[VanishedRecord]
	view    atomic.Pointer[vanishedView]
	changes atomic.Uint64 // of view
	mu      sync.Mutex    // held while view is replaced
}

// vanishedView is what requests need of the records that are in force. It is not changed.
type vanishedView struct {
	tags   map[Ref]VanishedTag
	tagsOf map[Digest][]Ref // by the parts of their images
	pinned []Digest         // on the disk, once for each tag
}

const (
	// maxVanished limits the records: the rules of a registry may delete thousands of tags a day.
	maxVanished = 2000
	// maxPlatforms is more than any known image has.
	maxPlatforms = 64
)

func (c *Cache) openVanished() *vanishedTags {
	list, err := OpenKeyedList[VanishedRecord](c.disk.In("vanished.jsonl"))
	if err != nil {
		c.log.Error("a part of the list of images that their registries have deleted cannot be read", zap.Error(err))
	}
	v := &vanishedTags{list: list}
	v.view.Store(&vanishedView{})
	return v
}

// VanishedList returns the records, for other members.
func (c *Cache) VanishedList() *KeyedList[VanishedRecord] { return c.vanished.list }

func (c *Cache) vanishedPeriod() time.Duration {
	if c.o.KeepVanished == nil {
		return 0
	}
	return c.o.KeepVanished()
}

// saysGone reports whether an error of a registry means that it has deleted something. Docker Hub refuses requests for a deleted
// repository. Where logins are used, a refusal may also take a permission away.
func (c *Cache) saysGone(registry string, err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, ErrDenied) && !c.private(registry) && !errors.Is(err, content.ErrRecalled)
}

// canVanish reports whether a tag names an image of another registry, the same for all clients.
func (c *Cache) canVanish(req Request) bool {
	_, attached := content.AttachedTo(req.Ref.Tag)
	return c.vanishedPeriod() > 0 && c.isShared(req) && !attached && !c.isHosted(req.Ref.Registry) && !c.inBucket(req.Ref.Registry)
}

// recordIfVanished records that a known tag has vanished, if the answer of its registry says so. In a cluster its owner does that.
func (c *Cache) recordIfVanished(req Request, known answer, err error) {
	tag := req.Ref
	if !known.exists() || !c.saysGone(tag.Registry, err) || !c.canVanish(req) || c.isPushed(req) || !c.isOwner(tag) {
		return
	}
	was, isKnown := c.vanished.list.Get(tag.String())
	r := VanishedRecord{Registry: tag.Registry, Repo: tag.Repo, Tag: tag.Tag, Since: later(c.o.Now(), was.Since.Add(1)).UTC(),
		Digest: known.Digest, Confirmed: known.AsOf.UTC(), Refused: errors.Is(err, ErrDenied)}
	if held := c.HeldTag(tag); !held.DryRun {
		r.Digest = cmp.Or(held.Served, r.Digest) // what clients have got
	}
	if isKnown && !was.Ended || !c.Holds(r.Digest) {
		return
	}
	if !isKnown && c.vanished.list.Len() >= maxVanished {
		c.log.Warn("a registry has deleted a tag; too many have vanished to keep its image", zap.Stringer("image", tag))
		return
	}
	r.Platforms = c.platformsOf([]Digest{r.Digest})
	_, r.Pinned = c.pinnedName(req)
	c.log.Warn("a registry has deleted a tag: this may be the last copy of its image", zap.Stringer("image", tag), zap.Stringer("digest", r.Digest))
	_, _ = c.vanished.list.Merge(r) // a tag that was asked for is valid
	c.updateVanished()
}

// platformsOf returns the parts of each image in the last manifest of a path, with the manifests that lead to it.
func (c *Cache) platformsOf(path []Digest) (all [][]Digest) {
	own := slices.Clone(path)
	for _, part := range c.partsOf(path[len(path)-1]) {
		switch {
		case part.Elsewhere:
		case part.Kind != KindManifest:
			own = append(own, part.Digest)
		case len(path) < maxNesting && len(all) < maxPlatforms:
			all = append(all, c.platformsOf(append(slices.Clip(path), part.Digest))...)
		}
	}
	if len(own) > len(path) {
		all = append(all, own)
	}
	return all
}

// recordReturned records that a registry has a tag, in case it had vanished.
func (c *Cache) recordReturned(tag Ref) {
	if x, ok := c.vanished.view.Load().tags[tag]; ok {
		c.log.Info("a registry has a tag again that it had deleted", zap.Stringer("image", tag))
		c.endVanished(x.VanishedRecord)
	}
}

func (c *Cache) endVanished(r VanishedRecord) {
	_, _ = c.vanished.list.Merge(r.End()) // the list has checked it
	c.pinVanished()
}

func whyVanished(refused bool, since time.Time) *content.Reason {
	if refused {
		return &content.Reason{Cause: content.TagRefused, Time: since}
	}
	return &content.Reason{Cause: content.TagDeleted, Time: since}
}

// withVanishedReason returns a with a reason, if its tag has vanished since the registry gave that answer.
func (c *Cache) withVanishedReason(tag Ref, a answer) answer {
	if x, ok := c.vanished.view.Load().tags[tag]; ok && !a.AsOf.After(x.Since) && !a.Reason.Is(content.TagSetHere) {
		a.Reason = whyVanished(x.Refused, x.Since)
	}
	return a
}

// keptVanished returns what a tag gave before it vanished, if a rule keeps it. So an operator can add that rule afterwards.
func (c *Cache) keptVanished(req Request) (a answer) {
	x, ok := c.vanished.view.Load().tags[req.Ref]
	if !ok || !c.isShared(req) || !c.aging(req.Ref).Keep {
		return a
	}
	if doc, _ := c.storedDocument(req.Ref, x.Digest); doc != nil {
		a.Desc, a.AsOf = doc.Desc, x.Confirmed
	}
	return a
}

// addVanished adds the images of vanished tags to a purge, and ends their records.
func (c *Cache) addVanished(p *purge, dry bool) {
	for tag, x := range c.vanished.view.Load().tags {
		if p.scope != tag && p.scope != tag.Repository() && p.scope != tag.At(x.Digest) || x.Since.After(p.upTo) {
			continue
		}
		p.add(x.Digest, false)
		if !dry {
			c.endVanished(x.VanishedRecord)
		} else if x.State == VanishedKept {
			for _, d := range x.Parts() {
				p.unpinned[d]++
			}
		}
	}
}
