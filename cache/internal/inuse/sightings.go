package inuse

import (
	"context"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// sighting is a request by digest. Finding out which name and platform it belongs to takes some lookups, which the client does not wait for.
type sighting struct {
	client   string
	manifest Ref    // without a digest if a runtime fetches a blob, or if this member has not served the client's manifest
	blob     Digest // zero if a runtime fetches a manifest
	attests  bool
	isTool   bool // the client is neither a runtime nor a builder
	isBulk   bool // the client is a scanner or a copying tool
}

type sighted struct {
	sighting
	last       tagUse
	at         time.Time
	isRepeated bool
}

func (o *observer) sight(s sighting) {
	key := bounded.FingerprintOf(s)
	if o.seen.IsActive(key) {
		return
	}
	o.seen.Begin(key, time.Hour)
	last, _ := o.lastTags.Peek(clientRepo{s.client, s.manifest.Repository()})
	o.enqueue(sighted{sighting: s, last: last, at: o.now()})
}

func (o *observer) enqueue(s sighted) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.sightings) < maxSightings {
		o.sightings = append(o.sightings, s)
	}
	o.replan()
}

// pull holds the platforms whose manifests a runtime has just read. Some runtimes read all of them, so a platform counts only once one
// of its own layers is fetched, or if it remains the only one.
type pull struct {
	candidates []candidate
	at         time.Time
	isSettled  bool
}

type candidate struct {
	index    Ref
	platform string
	parts    []Digest
}

// maxCandidates is more than the platforms of the images that a node pulls from one repository at once.
const maxCandidates = 256

// interpretSightings turns the sightings into uses of tags, digests and platforms.
func (o *observer) interpretSightings(ctx context.Context) {
	o.mu.Lock()
	sightings := o.sightings
	o.sightings = nil
	o.mu.Unlock()
	recent := map[Ref][]Ref{}
	for _, s := range sightings {
		switch {
		case s.isTool && !slices.Contains(o.layersOf(s.manifest.Digest), s.blob):
			o.interpretFile(ctx, s, recent)
		case s.manifest.Digest.IsZero():
			o.interpretLayer(s.sighting)
		default:
			o.interpretManifest(ctx, s, recent)
		}
	}
	for at, p := range o.pulls {
		switch age := time.Since(p.at); {
		case age < settleTime:
			o.replan()
		case !p.isSettled:
			p.isSettled = true
			o.countPlatform(at.client, p.candidates)
		case age > time.Minute:
			delete(o.pulls, at)
		}
	}
}

func (o *observer) interpretLayer(s sighting) {
	if p := o.pulls[clientRepo{s.client, s.manifest}]; p != nil {
		o.countPlatform(s.client, slices.DeleteFunc(slices.Clone(p.candidates), func(c candidate) bool { return !slices.Contains(c.parts, s.blob) }))
	}
}

// countPlatform records the platform of some candidates, if they all have the same.
func (o *observer) countPlatform(client string, candidates []candidate) {
	if slices.ContainsFunc(candidates, func(c candidate) bool { return c.platform != candidates[0].platform }) {
		return
	}
	now := o.now().UTC()
	for _, c := range candidates {
		o.platforms.Add(client, c.platform)
		isRecorded := func(p Platform) bool { return p.Name == c.platform && now.Sub(p.Used) < 24*time.Hour }
		for _, was := range o.recentlyGiven(c.index) {
			if !slices.ContainsFunc(was.Platforms, isRecorded) {
				o.records.amend(was, func(next *Record) { next.Platforms = []Platform{{Name: c.platform, Used: now}} })
			}
		}
	}
}

// recentlyGiven returns the records under whose names a client may just have been given an image.
func (o *observer) recentlyGiven(image Ref) []*Record {
	return slices.DeleteFunc(o.records.withVersion(image), func(x *Record) bool {
		return o.now().Sub(x.Versions[x.IndexOf(image.Digest)].Used) > 2*Coarsest
	})
}

func (o *observer) interpretManifest(ctx context.Context, s sighted, recent map[Ref][]Ref) {
	d := s.manifest.Digest
	isRuntime := !s.isTool
	if !o.isCached(s.manifest, d) {
		return
	}
	indexes := o.indexesWith(ctx, s.manifest, recent)
	if o.wasPurged(s) {
		return
	}
	platform, isPart := indexes[s.last.Digest]
	switch followsLast := isPart || s.last.Digest == d; {
	case followsLast && !isRuntime:
		o.recordUse(Request{Ref: s.last.tag}, s.last.Found, platform, s.isBulk)
		return
	case followsLast && s.last.offeredTo != nil:
		client := *s.last.offeredTo
		o.recordUse(client, s.last.Found, platform, false)
		o.recordKind(client.Ref, client.Builder, client.Attests)
	}
	isCovered := slices.ContainsFunc(o.recentlyGiven(s.manifest), func(x *Record) bool { return x.Tag != "" && x.coversRead(s.isBulk) })
	for index, platform := range indexes {
		if len(o.recentlyGiven(s.manifest.At(index))) == 0 {
			continue
		}
		isCovered = true
		if isRuntime && platform != "" {
			o.addCandidate(clientRepo{s.client, s.manifest.Repository()}, candidate{s.manifest.At(index), platform, o.layersOf(d)})
		}
	}
	mayBePlatform := o.options.Peers != nil && isRuntime && len(o.layersOf(d)) > 0
	if !isCovered && mayBePlatform && !s.isRepeated { // another member may be recording its index right now
		s.isRepeated = true
		o.enqueue(s)
		return
	}
	if !isCovered && !(s.attests && o.isSignature(s.manifest)) {
		o.recordUse(Request{Ref: s.manifest, Client: s.client}, store.Found{Digest: d}, "", s.isBulk)
	}
	for _, x := range o.recentlyGiven(s.manifest) {
		o.recordKind(x.Ref(), false, s.attests)
	}
}

// wasPurged reports whether a manifest was purged after it was sighted.
func (o *observer) wasPurged(s sighted) bool {
	ended, _ := o.ended.Peek(s.manifest.Repository())
	return !s.at.After(ended) && !o.store.Holds(s.manifest.Digest)
}

// isSignature reports whether a manifest belongs to another one, and is no image itself.
func (o *observer) isSignature(ref Ref) bool {
	doc := o.store.PeekManifest(ref.Digest)
	return doc != nil && !doc.Subject().IsZero() && !doc.IsImage()
}

func (o *observer) layersOf(image Digest) (layers []Digest) {
	for _, part := range o.catalog.PartsOf(image) {
		if part.Layer {
			layers = append(layers, part.Digest)
		}
	}
	return layers
}

func (o *observer) addCandidate(at clientRepo, c candidate) {
	p := o.pulls[at]
	if p == nil || time.Since(p.at) > time.Minute {
		p = &pull{}
		o.pulls[at] = p
	}
	p.candidates = append(p.candidates[max(0, len(p.candidates)-maxCandidates):], c)
	p.at = time.Now()
	p.isSettled = false
}

// indexesWith returns the indexes that have a manifest, and its platform in each. recent caches the results of recentImages.
func (o *observer) indexesWith(ctx context.Context, image Ref, recent map[Ref][]Ref) map[Digest]string {
	var refs []Ref
	for _, parent := range o.catalog.ParentsOf(image.Digest) {
		refs = append(refs, image.At(parent))
	}
	repo := image.Repository()
	if o.options.Peers != nil {
		if len(recent[repo]) < maxRecent { // a small repository is cheap to read, and may have gained an image in this pass
			recent[repo] = o.recentImages(repo)
		}
		refs = append(refs, recent[repo]...)
	}
	indexes := map[Digest]string{}
	found, _ := o.survey(ctx, Question{Parts: refs, Contents: true})
	for i, index := range found {
		for _, entry := range index.Entries {
			if entry.Digest == image.Digest {
				indexes[refs[i].Digest] = entry.Platform
			}
		}
	}
	return indexes
}

// maxRecent is how many of a repository's images are searched for a manifest whose index another member has served.
const maxRecent = 16

func (o *observer) recentImages(repo Ref) (refs []Ref) {
	records := o.records.In(repo)
	slices.SortFunc(records, func(a, b *Record) int { return b.Used.Compare(a.Used) })
	for _, x := range records[:min(len(records), maxRecent)] {
		for _, v := range x.Versions {
			refs = append(refs, repo.At(v.Digest))
		}
	}
	return refs
}
