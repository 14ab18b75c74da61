package cache

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
)

// An operator recalls an image that is known to be harmful. Its content stays on disk until it is evicted, but clients do not get
// it. Other members of the cluster do, because each checks what it sends to its own clients.

// Recall is a record that an image was recalled, or that this was undone.
type Recall = recall.Record

// openRecalls reads the list of recalled images.
func (c *Cache) openRecalls() *recall.List {
	list, err := recall.Open(c.disk.In("recalls.jsonl"), c.o.Now, c.reportRecalledTags)
	if err != nil {
		c.log.Error("a part of the list of recalled images cannot be read: recall them again", zap.Error(err))
	}
	return list
}

// Recalls returns all records of recalled images, the newest first.
func (c *Cache) Recalls() []Recall { return c.recalls.Records() }

// RecallList returns the list of recalled images, for other members and for the bucket.
func (c *Cache) RecallList() *KeyedList[Recall] { return c.recalls.List }

// AddRecalls merges records into the list. They count at once, even if there is an error because they cannot be saved. It reports
// whether anything is new.
func (c *Cache) AddRecalls(records ...Recall) (changed bool, err error) {
	for _, r := range records {
		if err := r.Check(); err != nil {
			return false, fmt.Errorf("%q cannot be recalled: %w", content.OneLine(r.Digest), err)
		}
	}
	if changed, err = c.recalls.Add(records...); err != nil {
		err = fmt.Errorf("the list of recalled images is not saved, so a restart would forget the change: %w", err)
	}
	return changed, err
}

// reportRecalledTags tells which tags give another digest, because an image was recalled or is not any more.
func (c *Cache) reportRecalledTags(before, after *recall.Set) {
	c.eachHistory(func(tag Ref, history []TagVersion) {
		was, now := c.givenBy(before, tag, history), c.givenBy(after, tag, history)
		if _, isPushed := c.hosted.Tag(tag); was != now && !now.IsZero() && (isPushed || c.lookupTag(Request{Ref: tag}).exists()) {
			c.notifyTagChanged(Request{Ref: tag}, was, now, c.o.Now())
		}
	})
}

// givenBy returns the digest that a tag gives by a list of recalled images, without a request; zero: none.
func (c *Cache) givenBy(set *recall.Set, tag Ref, history []TagVersion) Digest {
	if x := c.waiting(tag, set); x.Newest != x.Served && !x.DryRun {
		return x.Served
	}
	for i, was := range slices.Backward(history) {
		if (i == len(history)-1 || c.Holds(was.Digest)) && c.judgeDigest(set, tag, was.Digest) == nil {
			return was.Digest
		}
	}
	return Digest{}
}

// judgement is whether a manifest was refused by a list of recalled images.
type judgement struct {
	set uint64  // its ID: a pointer would keep old sets in memory
	by  *Recall // nil: it is served
}

type lastJudgement = atomic.Pointer[judgement]

// judge returns the record by which a manifest is refused: its own, or that of something in it; nil if there is none.
func (c *Cache) judge(set *recall.Set, doc *document) *Recall {
	if set == nil {
		return nil
	}
	if last := doc.judged.Load(); last != nil && last.set == set.ID {
		return last.by
	}
	by := refusedBy(set, doc)
	if by != nil && hasOtherPlatforms(set, doc) {
		by = nil
	}
	if by == nil && slices.ContainsFunc(doc.Children, func(x manifest.Child) bool { return set.Suspect(x.Digest) != nil }) {
		c.recordChildren(doc) // so that these blobs are served
	}
	doc.judged.Store(&judgement{set.ID, by})
	return by
}

func refusedBy(set *recall.Set, doc *document) *Recall {
	if by := set.Refused(doc.Digest); by != nil {
		return by
	}
	if by := set.Refused(Sum(doc.Data)); doc.Digest.Algorithm() != Sum(nil).Algorithm() && by != nil {
		return by // it was asked for by its sha512
	}
	for _, child := range doc.Children {
		if by := set.Refused(child.Digest); by != nil {
			return by
		}
	}
	return nil
}

// hasOtherPlatforms reports whether an index is of use although something in it is recalled: only single platforms are, and not all.
func hasOtherPlatforms(set *recall.Set, doc *document) bool {
	if set.Refused(doc.Digest) != nil || set.Refused(Sum(doc.Data)) != nil {
		return false
	}
	platforms, others := doc.Platforms(), false
	for _, child := range doc.Children {
		by := set.Refused(child.Digest)
		if by != nil && len(by.Manifests) > 0 { // it belongs to a recalled index, or is one
			return false
		}
		others = others || by == nil && platforms[child.Digest.String()] != ""
	}
	return others
}

// judgeDigest is judge for a manifest that may be stored.
func (c *Cache) judgeDigest(set *recall.Set, ref Ref, d Digest) *Recall {
	if set == nil {
		return nil
	}
	if by := set.Refused(d); by != nil {
		return by
	}
	if doc, _ := c.storedDocument(ref, d); doc != nil {
		return c.judge(set, doc)
	}
	return nil
}

// checkRecalled returns an error if the content of a request's digest is recalled.
func (c *Cache) checkRecalled(ctx context.Context, set *recall.Set, req Request) error {
	d := req.Ref.Digest
	by := set.Refused(d)
	if by == nil && req.Ref.Kind == KindManifest {
		by = c.judgeDigest(set, req.Ref, d)
	}
	if suspect := set.Suspect(d); by == nil && suspect != nil && req.Ref.Kind == KindBlob && !c.isUsed(ctx, set, d) {
		by = suspect
	}
	return recalled(req.Ref, by)
}

// Recalled returns an error if the list names the digest of a Ref, as an image or as a platform of one. It needs no content.
func (c *Cache) Recalled(ref Ref) error {
	if set := c.recalls.Current.Load(); set != nil {
		return recalled(ref, set.Refused(ref.Digest))
	}
	return nil
}

// checkDocument returns an error if a manifest that was found for a client is recalled.
func (c *Cache) checkDocument(ref Ref, doc *document) error {
	if ref.Kind != KindManifest {
		return nil
	}
	return recalled(ref, c.judge(c.recalls.Current.Load(), doc))
}

// checkPushed returns an error if a manifest that is pushed is recalled, or something in it.
func (c *Cache) checkPushed(p Push) error {
	set := c.recalls.Current.Load()
	if set == nil {
		return nil
	}
	doc, err := parse(KindManifest, p.Data)
	if err != nil {
		return nil // Push says what is wrong with it
	}
	doc.Digest = Sum(p.Data)
	if by := set.Refused(p.Ref.Digest); by != nil {
		return recalled(p.Ref, by)
	}
	return recalled(p.Ref, refusedBy(set, doc))
}

// recalled returns the error for content that is refused by a record, if there is one.
func recalled(ref Ref, by *Recall) error {
	if by == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", ref, &content.RecalledError{Reason: by.Reason})
}

// isUsed reports whether an image needs a blob that is not recalled, as far as this member or another one knows.
func (c *Cache) isUsed(ctx context.Context, set *recall.Set, blob Digest) bool {
	if !c.UserOf(blob).IsZero() {
		return true
	}
	asked := Request{Ref: Ref{Kind: KindBlob, Digest: blob}} // at any registry
	if c.o.UserElsewhere == nil || c.unused.isActive(asked) {
		return false
	}
	user := c.o.UserElsewhere(ctx, blob)
	if user.IsZero() || set.Refused(user) != nil {
		c.unused.begin(asked, unusedFor)
		return false
	}
	c.metadata.Put(parentPrefix+blob.Key()+user.Key(), []byte{1}) // of another length than a size
	return true
}

// unusedFor is how long other members are not asked again whether an image needs a blob.
const unusedFor = 100 * time.Millisecond

// UserOf returns an image that needs a blob and is not recalled, as far as this member knows; zero: none.
func (c *Cache) UserOf(blob Digest) (image Digest) {
	set := c.recalls.Current.Load()
	for _, parent := range c.ParentsOf(blob) {
		if c.judgeDigest(set, Ref{Kind: KindManifest}, parent) == nil {
			return parent
		}
	}
	return Digest{}
}

// lastGood returns the newest digest of a tag's history that is stored and not recalled.
func (c *Cache) lastGood(ctx context.Context, set *recall.Set, req Request) answer {
	if req.Caller != "" {
		return answer{}
	}
	for _, was := range c.History(req.Ref) {
		doc, _ := c.storedDocument(req.Ref, was.Digest)
		if doc == nil || c.judge(set, doc) != nil {
			continue
		}
		if a, err := c.document(ctx, req.At(was.Digest)); err == nil {
			return a
		}
	}
	return answer{}
}

// RecalledTag is a tag that stands for a recalled image.
type RecalledTag struct {
	Image string `json:"image"`
	Was   string `json:"was"`           // the recalled digest: its own, or that of a platform
	Now   string `json:"now,omitempty"` // the digest that clients get in place of it; "": none that is stored
}

// WithParts returns the records with what is known here of the images: their platforms, their blobs, and which of their platforms an
// earlier digest of the same tag has too. It makes no request.
func (c *Cache) WithParts(records []Recall) []Recall {
	records = slices.Clone(records)
	at := map[Digest]int{}
	for i, r := range records {
		if d, err := content.ParseDigest(r.Digest); err == nil && !r.Undone {
			at[d] = i
			manifests, blobs := c.contents(d)
			records[i] = r.With(texts(manifests), nil, texts(blobs))
		}
	}
	set := c.recalls.Current.Load()
	c.eachHistory(func(_ Ref, all []TagVersion) {
		for k, was := range all {
			i, ok := at[was.Digest]
			if !ok {
				continue
			}
			for _, earlier := range all[:k] {
				if _, recalled := at[earlier.Digest]; !recalled && (set == nil || set.Refused(earlier.Digest) == nil) {
					manifests, _ := c.contents(earlier.Digest)
					records[i] = records[i].With(nil, texts(manifests), nil)
				}
			}
		}
	})
	return records
}

func texts(digests []Digest) (all []string) {
	for _, d := range digests {
		all = append(all, d.String())
	}
	return all
}

// RecalledTags returns the tags that stand for something that is refused because of these records, whether they are in the list or
// not.
func (c *Cache) RecalledTags(records ...Recall) (tags []RecalledTag) {
	set := c.recalls.With(records...)
	if set == nil {
		return nil
	}
	asked := map[string]bool{}
	for _, r := range records {
		asked[r.Digest] = true
	}
	c.eachHistory(func(tag Ref, all []TagVersion) {
		by := c.judgeDigest(set, tag, all[len(all)-1].Digest)
		if by == nil || !asked[by.Digest] {
			return
		}
		one := RecalledTag{Image: tag.String(), Was: by.Digest}
		for _, was := range slices.Backward(all) {
			if c.Holds(was.Digest) && c.judgeDigest(set, tag, was.Digest) == nil {
				one.Now = was.Digest.String()
				break
			}
		}
		tags = append(tags, one)
	})
	return tags
}

// LearnRecalled fetches the manifest of an image that no member has, so that it is known which platforms it has.
func (c *Cache) LearnRecalled(ctx context.Context, ref Ref) {
	_, _ = c.document(ctx, content.RequestOf(ctx, ref)) // without it, only the digest itself is refused
}
