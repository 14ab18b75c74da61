package resolver

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// An operator recalls an image that is known to be harmful. Its content stays on disk until it is evicted, but clients do not get
// it. Other members of the cluster do, because each checks what it sends to its own clients.

// Recall is a record that an image was recalled, or that this was undone.
type Recall = recall.Record

// openRecalls reads the list of recalled images.
func (r *Resolver) openRecalls() *recall.List {
	list, err := recall.Open(r.disk.In("recalls.jsonl"), r.policy.Now, r.reportRecalledTags)
	if err != nil {
		r.log.Error("a part of the list of recalled images cannot be read: recall them again", zap.Error(err))
	}
	return list
}

// Recalls returns all records of recalled images, the newest first.
func (r *Resolver) Recalls() []Recall { return r.recalls.Records() }

// RecallList returns the list of recalled images, for other members and for the bucket.
func (r *Resolver) RecallList() *keyed.List[Recall] { return r.recalls.List }

// UpstreamRecallList returns what upstreams have recalled.
func (r *Resolver) UpstreamRecallList() *keyed.List[recall.Inherited] { return r.recalls.Inherited }

// AddRecalls merges records into the list. They count at once, even if there is an error because they cannot be saved. It reports
// whether anything is new.
func (r *Resolver) AddRecalls(records ...Recall) (changed bool, err error) {
	for _, rec := range records {
		if err := rec.Check(); err != nil {
			return false, fmt.Errorf("%q cannot be recalled: %w", content.OneLine(rec.Digest), err)
		}
	}
	if changed, err = r.recalls.Add(records...); err != nil {
		err = fmt.Errorf("the list of recalled images is not saved, so a restart would forget the change: %w", err)
	}
	return changed, err
}

// reportRecalledTags tells which tags give another digest, because an image was recalled or is not any more.
func (r *Resolver) reportRecalledTags(before, after *recall.Set) {
	r.catalog.EachHistory(func(tag Ref, history []catalog.Version) {
		was, now := r.givenBy(before, tag, history), r.givenBy(after, tag, history)
		if _, isPushed := r.pins.Tag(tag); was != now && !now.IsZero() && (isPushed || r.records.Known(Request{Ref: tag}).Exists()) {
			r.tags.AnnounceMove(Request{Ref: tag}, was, now, r.policy.Now())
		}
	})
}

// givenBy returns the digest that a tag gives by a list of recalled images, without a request; zero: none.
func (r *Resolver) givenBy(set *recall.Set, tag Ref, history []catalog.Version) Digest {
	if x := r.waiting(tag, set); x.Newest != x.Served && !x.DryRun {
		return x.Served
	}
	for i, was := range slices.Backward(history) {
		if (i == len(history)-1 || r.disk.Holds(was.Digest)) && r.judgeDigest(set, tag, was.Digest) == nil {
			return was.Digest
		}
	}
	return Digest{}
}

// judge returns the record by which a manifest is refused: its own, or that of something in it; nil if there is none.
func (r *Resolver) judge(set *recall.Set, doc *store.Document) *Recall {
	if set == nil {
		return nil
	}
	if last := doc.Recalled.Load(); last != nil && last.Set == set.ID {
		return last.By
	}
	by := refusedBy(set, doc)
	if by != nil && hasOtherPlatforms(set, doc) {
		by = nil
	}
	if by == nil && slices.ContainsFunc(doc.Children, func(x manifest.Child) bool { return set.Suspect(x.Digest) != nil }) {
		r.catalog.RecordParts(&doc.Document) // so that these blobs are served
	}
	doc.Recalled.Store(&store.RecallCheck{Set: set.ID, By: by})
	return by
}

func refusedBy(set *recall.Set, doc *store.Document) *Recall {
	if by := set.Refused(doc.Digest); by != nil {
		return by
	}
	if by := set.Refused(content.Sum(doc.Data)); doc.Digest.Algorithm() != content.Sum(nil).Algorithm() && by != nil {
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
func hasOtherPlatforms(set *recall.Set, doc *store.Document) bool {
	if set.Refused(doc.Digest) != nil || set.Refused(content.Sum(doc.Data)) != nil {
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
func (r *Resolver) judgeDigest(set *recall.Set, ref Ref, d Digest) *Recall {
	set = set.For(ref.Registry)
	if set == nil {
		return nil
	}
	if by := set.Refused(d); by != nil {
		return by
	}
	if doc := r.store.PeekDocument(content.KindManifest, d); doc != nil {
		return r.judge(set, doc)
	}
	return nil
}

// checkRecalled returns an error if the content of a request's digest is recalled.
func (r *Resolver) checkRecalled(ctx context.Context, set *recall.Set, req Request) error {
	set = set.For(req.Ref.Registry)
	d := req.Ref.Digest
	by := set.Refused(d)
	if by == nil && req.Ref.Kind == content.KindManifest {
		by = r.judgeDigest(set, req.Ref, d)
	}
	if suspect := set.Suspect(d); by == nil && suspect != nil && req.Ref.Kind == content.KindBlob && !r.isUsed(ctx, set, d) {
		by = suspect
	}
	return recalled(req.Ref, by)
}

// Recalled returns an error if the list names the digest of a Ref, as an image or as a platform of one. It needs no content.
func (r *Resolver) Recalled(ref Ref) error {
	if set := r.recalls.Current.Load(); set != nil {
		return recalled(ref, set.For(ref.Registry).Refused(ref.Digest))
	}
	return nil
}

// CheckPush returns an error if a manifest that is pushed is recalled, or something in it.
func (r *Resolver) CheckPush(p hosted.Push) error {
	set := r.recalls.Current.Load().For(p.Ref.Registry)
	if set == nil {
		return nil
	}
	doc, err := store.Parse(content.KindManifest, p.Data)
	if err != nil {
		return nil // Push says what is wrong with it
	}
	doc.Digest = content.Sum(p.Data)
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
func (r *Resolver) isUsed(ctx context.Context, set *recall.Set, blob Digest) bool {
	if !r.userIn(set, blob).IsZero() {
		return true
	}
	asked := Request{Ref: Ref{Kind: content.KindBlob, Digest: blob}} // at any registry
	if r.o.UserElsewhere == nil || r.unused.IsActive(asked.Key()) {
		return false
	}
	user := r.o.UserElsewhere(ctx, blob)
	if user.IsZero() || set.Refused(user) != nil {
		r.unused.Begin(asked.Key(), unusedFor)
		return false
	}
	r.catalog.RecordParent(blob, user)
	return true
}

// unusedFor is how long other members are not asked again whether an image needs a blob.
const unusedFor = 100 * time.Millisecond

// UserOf returns an image that needs a blob and is not recalled, as far as this member knows; zero: none.
func (r *Resolver) UserOf(blob Digest) (image Digest) {
	return r.userIn(r.recalls.Current.Load(), blob)
}

// userIn prefers an image that no upstream has recalled either, because a member that asks does not say for which registry.
func (r *Resolver) userIn(set *recall.Set, blob Digest) (image Digest) {
	for _, parent := range r.catalog.ParentsOf(blob) {
		if r.judgeDigest(set, Ref{Kind: content.KindManifest}, parent) != nil {
			continue
		}
		image = parent
		if !set.IsRefusedByUpstream(parent) {
			break
		}
	}
	return image
}

// RecalledTag is a tag that stands for a recalled image.
type RecalledTag struct {
	Image string `json:"image"`
	Was   string `json:"was"`           // the recalled digest: its own, or that of a platform
	Now   string `json:"now,omitempty"` // the digest that clients get in place of it; "": none that is stored
}

// WithParts returns the records with what is known here of the images: their platforms, their blobs, and which of their platforms an
// earlier digest of the same tag has too. It makes no request.
func (r *Resolver) WithParts(records []Recall) []Recall {
	records = slices.Clone(records)
	at := map[Digest]int{}
	for i, rec := range records {
		if d, err := content.ParseDigest(rec.Digest); err == nil && !rec.Undone {
			at[d] = i
			manifests, blobs := r.catalog.Contents(d)
			records[i] = rec.With(texts(manifests), nil, texts(blobs))
		}
	}
	set := r.recalls.Current.Load()
	r.catalog.EachHistory(func(_ Ref, all []catalog.Version) {
		for k, was := range all {
			i, ok := at[was.Digest]
			if !ok {
				continue
			}
			for _, earlier := range all[:k] {
				if _, recalled := at[earlier.Digest]; !recalled && (set == nil || set.Refused(earlier.Digest) == nil) {
					manifests, _ := r.catalog.Contents(earlier.Digest)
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
func (r *Resolver) RecalledTags(records ...Recall) (tags []RecalledTag) {
	set := r.recalls.With(records...)
	if set == nil {
		return nil
	}
	asked := map[string]bool{}
	for _, rec := range records {
		asked[rec.Digest] = true
	}
	r.catalog.EachHistory(func(tag Ref, all []catalog.Version) {
		by := r.judgeDigest(set, tag, all[len(all)-1].Digest)
		if by == nil || !asked[by.Digest] {
			return
		}
		one := RecalledTag{Image: tag.String(), Was: by.Digest}
		for _, was := range slices.Backward(all) {
			if r.disk.Holds(was.Digest) && r.judgeDigest(set, tag, was.Digest) == nil {
				one.Now = was.Digest.String()
				break
			}
		}
		tags = append(tags, one)
	})
	return tags
}

// LearnRecalled fetches the manifest of an image that no member has, so that it is known which platforms it has.
func (r *Resolver) LearnRecalled(ctx context.Context, ref Ref) {
	_, _ = r.Find(ctx, content.RequestOf(ctx, ref)) // without it, only the digest itself is refused
}
