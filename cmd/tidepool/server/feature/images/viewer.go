package images

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

const memberPeekPath = "/peek" // POST: peekQuery → []peeked

type peekQuery struct {
	Refs  []peekRef `json:"refs"`
	Limit int64     `json:"limit"`
}

// peekRef is a content.Ref with a JSON form.
type peekRef struct {
	Registry string         `json:"registry"`
	Repo     string         `json:"repo"`
	Kind     content.Kind   `json:"kind"`
	Tag      string         `json:"tag,omitempty"`
	Digest   content.Digest `json:"digest,omitzero"`
}

// peeked is stored content; zero: there is none.
type peeked struct {
	MediaType string         `json:"media_type,omitempty"`
	Digest    content.Digest `json:"digest,omitzero"`
	Size      int64          `json:"size,omitempty"`
	Data      []byte         `json:"data,omitempty"` // up to the limit
}

func (p peeked) exists() bool { return !p.Digest.IsZero() }

func (s *service) peek(ref content.Ref, limit int64) peeked {
	desc, data, err := s.Store.Peek(ref, limit)
	if err != nil {
		return peeked{}
	}
	return peeked{desc.MediaType, desc.Digest, desc.Size, data}
}

func (s *service) answerPeek(_ context.Context, q peekQuery) ([]peeked, error) {
	all, budget := make([]peeked, len(q.Refs)), viewerBudget
	for n := 0; n < len(all) && budget > 0; n++ {
		all[n] = s.peek(content.Ref(q.Refs[n]), min(max(q.Limit, 0), content.MaxManifest))
		budget -= len(all[n].Data)
	}
	return all, nil
}

// viewer reads what this server, the other members and the bucket have stored, for one request. It never contacts an upstream, and what it
// reads does not count as used. As a content.Source it reports ErrNotFound for everything that is not stored.
type viewer struct {
	*service
	limit  int64 // of each object, in bytes
	budget int64 // bytes that it may still load or parse: an index may list one huge manifest thousands of times
	found  map[content.Ref]peeked
	silent []string
}

const viewerBudget = 64 << 20

func (s *service) newViewer(silent []string) *viewer {
	return &viewer{service: s, limit: content.MaxManifest, budget: viewerBudget, found: map[content.Ref]peeked{}, silent: silent}
}

// load reads several objects with one request to each member.
func (v *viewer) load(ctx context.Context, refs ...content.Ref) {
	var elsewhere, inBucket []content.Ref
	for _, ref := range refs {
		if _, done := v.found[ref]; done || v.budget <= 0 || ref.Check() != nil {
			continue
		}
		v.keep(ref, v.peek(ref, v.limit))
		switch {
		case v.found[ref].exists() && !ref.Mutable():
		case v.InBucket(ref.Registry):
			inBucket = append(inBucket, ref)
		case v.Cluster != nil:
			elsewhere = append(elsewhere, ref)
		}
	}
	if len(elsewhere) > 0 {
		v.loadFromMembers(ctx, elsewhere)
	}
	if len(inBucket) > 0 && !slices.Contains(v.silent, shared.TheBucket) {
		v.loadFromBucket(ctx, inBucket)
	}
}

func (v *viewer) keep(ref content.Ref, p peeked) {
	v.found[ref], v.budget = p, v.budget-int64(len(p.Data))
	if ref.Tag != "" && p.exists() {
		v.found[ref.At(p.Digest)] = p
	}
}

// loadFromMembers prefers the owner of a tag, because only that one knows its current digest.
func (v *viewer) loadFromMembers(ctx context.Context, refs []content.Ref) {
	q := peekQuery{Limit: v.limit}
	for _, ref := range refs {
		q.Refs = append(q.Refs, peekRef(ref))
	}
	var answers map[string][]peeked
	answers, v.silent = v.askOthers[[]peeked](ctx, v.silent, memberPeekPath, q)
	others := slices.Sorted(maps.Keys(answers))
	for n, ref := range refs {
		for _, member := range slices.Concat(v.Cluster.Router.Order(ref), []string{v.Cluster.Name}, others) {
			if member == v.Cluster.Name && v.found[ref].exists() {
				break
			}
			if a := answers[member]; len(a) == len(refs) && a[n].exists() {
				v.keep(ref, a[n])
				break
			}
		}
	}
}

func (v *viewer) loadFromBucket(ctx context.Context, refs []content.Ref) {
	ctx, cancel := context.WithTimeout(ctx, bucketListTimeout)
	defer cancel()
	found := make([]peeked, len(refs))
	var requests errgroup.Group
	requests.SetLimit(bucketRequestsAtOnce)
	for n, ref := range refs {
		requests.Go(func() error {
			a, err := v.Bucket.Open(ctx, ref, content.Whole)
			if content.IsAbsent(err) {
				return nil
			} else if err != nil {
				return err
			}
			data, err := io.ReadAll(io.LimitReader(a.Body, v.limit))
			found[n] = peeked{a.MediaType, cmp.Or(a.Digest, content.Sum(data)), a.Size, data}
			return cmp.Or(err, a.Body.Close())
		})
	}
	if requests.Wait() != nil {
		v.silent = append(v.silent, shared.TheBucket)
		return
	}
	for n, ref := range refs {
		if found[n].exists() || !v.isOnItsWay(ref) {
			v.keep(ref, found[n])
		}
	}
}

// isOnItsWay reports whether a tag was pushed to the disk, and has yet to be moved to the bucket.
func (v *viewer) isOnItsWay(ref content.Ref) bool { return len(v.Store.PushedAs(ref)) > 0 }

func (v *viewer) get(ctx context.Context, ref content.Ref) peeked {
	v.load(ctx, ref)
	return v.found[ref]
}

// data returns the bytes of an object that was loaded, for parsing; nil if the budget is used up.
func (v *viewer) data(ref content.Ref) []byte {
	data := v.found[ref].Data
	v.budget -= int64(len(data))
	if v.budget <= 0 {
		return nil
	}
	return data
}

// manifest returns a manifest that was loaded.
func (v *viewer) manifest(ref content.Ref) (m content.Manifest, ok bool) {
	m, err := content.ReadManifest(v.data(ref))
	return m, err == nil
}

func (v *viewer) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := v.Open(ctx, ref, want)
	a.Body = nil
	return a, err
}

func (v *viewer) Open(ctx context.Context, ref content.Ref, _ content.Want) (content.Answer, error) {
	p := v.get(ctx, ref)
	v.budget -= int64(len(p.Data)) // the caller parses it
	if v.budget <= 0 {
		return content.Answer{}, errors.New("its manifests are too large to be shown")
	}
	if !p.exists() || int64(len(p.Data)) < p.Size {
		return content.Answer{}, content.ErrNotFound
	}
	return content.Answer{MediaType: p.MediaType, Digest: p.Digest, Size: p.Size, Body: io.NopCloser(bytes.NewReader(p.Data))}, nil
}

// children returns the manifests that an index lists.
func (v *viewer) children(index content.Ref) (refs []content.Ref) {
	m, _ := v.manifest(index)
	for _, d := range m.Manifests {
		refs = append(refs, index.At(d.Digest))
	}
	return refs
}

// survey reports what a new node gets for each row, and how much of that is stored. It leaves out images that were removed since the index
// was built.
func (v *viewer) survey(ctx context.Context, rows []*row) (images []memberImage) {
	var tags, served, children []content.Ref
	var stored []content.Digest
	for _, r := range rows {
		tags = append(tags, r.ref())
	}
	v.load(ctx, tags...)
	for n, r := range rows {
		stored = append(stored, cmp.Or(v.found[tags[n]].Digest, r.Digest))
	}
	outcomes := v.outcomes(ctx, tags, stored, v.silent)
	for n, tag := range tags {
		served = append(served, tag.At(outcomes[n].Digest))
	}
	v.load(ctx, served...)
	for _, image := range served {
		children = append(children, v.children(image)...)
	}
	v.load(ctx, children...)
	former := v.formerTags(ctx, rows)
	for n, r := range rows {
		if !v.found[tags[n]].exists() && v.budget > 0 {
			continue
		}
		i := memberImage{Image: r.name(), Pinned: r.Pinned, Pushed: r.Pushed, Pulled: r.Pulled,
			Retention: r.Retention, FormerTag: r.FormerTag, PinnedDigest: r.PinnedDigest, PinnedAs: r.PinnedAs}
		i.show(outcomes[n])
		k := keeping{Retention: r.Retention, KeptBy: former[r].keptBy, PinnedAs: r.PinnedAs, ByHand: r.ByHand}
		if i.Actions = v.actions(ctx, tags[n], outcomes[n], k); i.Actions != nil || r.Pushed {
			i.IsNewest, i.PinAs, i.Immutable = former[r].isNewest, former[r].pinAs, r.Pushed && r.Tag != "" && v.Store.IsImmutable(tags[n])
		}
		if !r.PinnedDigest.IsZero() && served[n].Digest != r.Digest && v.isPinned(served[n]) { // the index has checked only its own digest
			i.PinnedDigest = served[n].Digest
		}
		i.settlePin()
		v.measure(&i, served[n])
		images = append(images, i)
	}
	if v.Cluster != nil && len(images) > 0 {
		v.silent = v.complete(ctx, images, v.silent)
	}
	return images
}

// formerTag says what an untagged image still is to a tag that has had it.
type formerTag struct {
	keptBy   []string // the tag, if the image is its stand-in, or its pushed image that is withheld
	isNewest bool     // see StoredImage
	pinAs    string
}

func (v *viewer) formerTags(ctx context.Context, rows []*row) map[*row]formerTag {
	all := map[*row]formerTag{}
	q := feature.DryRun{Mode: content.AsLastSeen}
	var asked []*row
	for _, r := range rows {
		if r.FormerTag == "" {
			continue
		}
		tag := r.ref().Tagged(r.FormerTag)
		if gone, ok := v.Store.VanishedList().Get(tag.String()); ok && !gone.Ended && gone.Digest == r.Digest {
			all[r] = formerTag{isNewest: true, pinAs: tag.String()}
		} else if v.Store.Restricts(r.ref()) {
			asked, q.Names = append(asked, r), append(q.Names, tag)
		}
	}
	for n, o := range v.DryRun(ctx, q, v.Timing.MemberTimeout, v.silent) {
		r := asked[n]
		x := formerTag{isNewest: o.Reason != nil && o.Reason.Newest == r.Digest || o.IsBlocked() && o.Digest == r.Digest}
		if o.Reason != nil && !o.Fails() && (o.Digest == r.Digest || r.Pushed && x.isNewest) {
			x.keptBy = []string{q.Names[n].String()}
		}
		all[r] = x
	}
	return all
}

// measure adds up the parts of an image that this server has, and lists the others as missing.
func (v *viewer) measure(i *memberImage, tag content.Ref) {
	counted := map[content.Digest]bool{} // platforms may share layers
	add := func(ref content.Ref, platform string) {
		m, ok := v.manifest(ref)
		missing := len(i.Missing)
		if !ok {
			i.Missing = append(i.Missing, missingPart{Platform: platform, Manifest: true})
		}
		i.Size += v.found[ref].Size
		for _, blob := range m.AllBlobs() {
			if !v.InBucket(ref.Registry) && !v.Store.HoldsFor(ref.Blob(blob.Digest)) {
				i.Missing = append(i.Missing, missingPart{Digest: blob.DigestText, Size: blob.Size, Platform: platform})
			} else if !counted[blob.Digest] {
				counted[blob.Digest] = true
				i.Size += blob.Size
			}
		}
		if platform != "" && len(i.Missing) == missing {
			i.Platforms = append(i.Platforms, platform)
		}
	}
	add(tag, "")
	index, _ := v.manifest(tag)
	for _, d := range index.Manifests {
		platform := ""
		if d.Platform != nil && d.Platform.OS != "unknown" { // BuildKit's attestations have that
			platform = d.Platform.String()
		}
		add(tag.At(d.Digest), platform)
	}
	i.Whole = len(i.Missing) == 0
	slices.Sort(i.Platforms)
}
