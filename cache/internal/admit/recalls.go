package admit

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// An operator recalls an image that is known to be harmful. Its content stays on disk until it is evicted, but clients do not get
// it. Other members of the cluster do, because each checks what it sends to its own clients.

// Recall is a record that an image was recalled, or that this was undone.
type Recall = recall.Record

// Recalls denies what is recalled.
type Recalls struct {
	List *recall.List

	store         *store.Store
	catalog       *catalog.Catalog
	userElsewhere func(ctx context.Context, blob Digest) Digest
	unused        bounded.Cooldowns[content.RequestKey] // blobs that no other member vouches for
}

func openRecalls(o Options, changed func(before, after *recall.Set)) *Recalls {
	list, err := recall.Open(o.Store.Disk.In("recalls.jsonl"), o.Policy.Now, changed)
	if err != nil {
		o.Log.Error("a part of the list of recalled images cannot be read: recall them again", zap.Error(err))
	}
	return &Recalls{List: list, store: o.Store, catalog: o.Store.Catalog, userElsewhere: o.UserElsewhere, unused: newCooldowns()}
}

type supposedRecalls struct{}

// Suppose returns ctx for dry runs that predict what clients get once some records are in the list.
func (r *Recalls) Suppose(ctx context.Context, records []Recall) context.Context {
	return context.WithValue(ctx, supposedRecalls{}, r.List.With(records...))
}

// SetFor returns the recalls that apply to a request; nil: there are none.
func (r *Recalls) SetFor(ctx context.Context, req Request) *recall.Set {
	if req.DryRun != 0 {
		if set, ok := ctx.Value(supposedRecalls{}).(*recall.Set); ok {
			return set
		}
	}
	return r.List.Current.Load()
}

// Of returns the record by which an image is denied; nil if there is none.
func (r *Recalls) Of(set *recall.Set, name Ref, image store.Result) *Recall {
	if image.Doc != nil {
		return r.ofDocument(set.For(name.Registry), image.Doc)
	}
	return r.ofDigest(set, name, image.Digest)
}

// CheckManifest returns an error if a manifest is recalled. Only its content shows whether a part of it is.
func (r *Recalls) CheckManifest(ref Ref, manifest store.Result) error {
	return recalled(ref, r.Of(r.List.Current.Load(), ref, manifest))
}

// Add merges records into the list. They count at once, even if there is an error because they cannot be saved. It reports
// whether anything is new.
func (r *Recalls) Add(records ...Recall) (changed bool, err error) {
	for _, rec := range records {
		if err := rec.Check(); err != nil {
			return false, fmt.Errorf("%q cannot be recalled: %w", content.OneLine(rec.Digest), err)
		}
	}
	if changed, err = r.List.Add(records...); err != nil {
		err = fmt.Errorf("the list of recalled images is not saved, so a restart would forget the change: %w", err)
	}
	return changed, err
}

// ofDocument returns the record by which a manifest is refused: its own, or that of something in it; nil if there is none.
func (r *Recalls) ofDocument(set *recall.Set, doc *store.Document) *Recall {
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
	isUnrecorded := func(x manifest.Child) bool {
		return set.Suspect(x.Digest) != nil && !r.catalog.IsParent(doc.Digest, x.Digest)
	}
	if by == nil && slices.ContainsFunc(doc.Children, isUnrecorded) {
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

// ofDigest is ofDocument for a manifest that may be stored.
func (r *Recalls) ofDigest(set *recall.Set, ref Ref, d Digest) *Recall {
	set = set.For(ref.Registry)
	if set == nil {
		return nil
	}
	if by := set.Refused(d); by != nil {
		return by
	}
	if doc := r.store.PeekDocument(content.KindManifest, d); doc != nil {
		return r.ofDocument(set, doc)
	}
	return nil
}

// Check returns an error if the content of a request's digest is recalled.
func (r *Recalls) Check(ctx context.Context, req Request) error {
	set := r.SetFor(ctx, req)
	if set == nil || req.Ref.Digest.IsZero() {
		return nil
	}
	set = set.For(req.Ref.Registry)
	d := req.Ref.Digest
	by := set.Refused(d)
	if by == nil && req.Ref.Kind == content.KindManifest {
		by = r.ofDigest(set, req.Ref, d)
	}
	if suspect := set.Suspect(d); by == nil && suspect != nil && req.Ref.Kind == content.KindBlob && !r.isUsed(ctx, set, d) {
		by = suspect
	}
	return recalled(req.Ref, by)
}

// Recalled returns an error if the list names the digest of a Ref, as an image or as a platform of one. It needs no content.
func (r *Recalls) Recalled(ref Ref) error {
	if set := r.List.Current.Load(); set != nil {
		return recalled(ref, set.For(ref.Registry).Refused(ref.Digest))
	}
	return nil
}

// CheckPush returns an error if a manifest that is pushed is recalled, or something in it.
func (r *Recalls) CheckPush(p hosted.Push) error {
	set := r.List.Current.Load().For(p.Ref.Registry)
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
func (r *Recalls) isUsed(ctx context.Context, set *recall.Set, blob Digest) bool {
	if !r.userIn(set, blob).IsZero() {
		return true
	}
	asked := Request{Ref: Ref{Kind: content.KindBlob, Digest: blob}} // at any registry
	if r.userElsewhere == nil || r.unused.IsActive(asked.Key()) {
		return false
	}
	user := r.userElsewhere(ctx, blob)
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
func (r *Recalls) UserOf(blob Digest) (image Digest) {
	return r.userIn(r.List.Current.Load(), blob)
}

// userIn prefers an image that no upstream has recalled either, because a member that asks does not say for which registry.
func (r *Recalls) userIn(set *recall.Set, blob Digest) (image Digest) {
	for parent := range r.catalog.Parents(blob) {
		if r.ofDigest(set, Ref{Kind: content.KindManifest}, parent) != nil {
			continue
		}
		image = parent
		if !set.IsRefusedByUpstream(parent) {
			break
		}
	}
	return image
}

// WithParts returns the records with what is known here of the images: their platforms, their blobs, and which of their platforms an
// earlier digest of the same tag has too. It makes no request.
func (r *Recalls) WithParts(records []Recall) []Recall {
	records = slices.Clone(records)
	at := map[Digest]int{}
	for i, rec := range records {
		if d, err := content.ParseDigest(rec.Digest); err == nil && !rec.Undone {
			at[d] = i
			manifests, blobs := r.catalog.Contents(d)
			records[i] = rec.With(texts(manifests), nil, texts(blobs))
		}
	}
	set := r.List.Current.Load()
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
