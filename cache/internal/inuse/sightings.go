package inuse

import (
	"context"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// sighting is a request by digest. Finding out which name and platform it belongs to takes some lookups, which the client does not wait for.
type sighting struct {
	client   string
	manifest Ref    // without a digest if a runtime fetches a blob
	blob     Digest // zero if a runtime fetches a manifest
	attests  bool
	isBulk   bool // the client is a scanner or a copying tool
}

type sighted struct {
	sighting
	last       tagUse
	at         time.Time
	isRepeated bool
}

func (u *Tracker) sight(s sighting) {
	key := bounded.FingerprintOf(s)
	if u.seen.IsActive(key) {
		return
	}
	u.seen.Begin(key, time.Hour)
	last, _ := u.lastTags.Peek(clientRepo{s.client, s.manifest.Repository()})
	u.enqueue(sighted{sighting: s, last: last, at: u.now()})
}

func (u *Tracker) enqueue(s sighted) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.backlog.sightings) < maxSightings {
		u.backlog.sightings = append(u.backlog.sightings, s)
	}
	wake(u.wakeTracker)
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
func (u *Tracker) interpretSightings(ctx context.Context) {
	u.mu.Lock()
	sightings := u.backlog.sightings
	u.backlog.sightings = nil
	u.mu.Unlock()
	recent := map[Ref][]Ref{}
	for _, s := range sightings {
		if s.manifest.Digest.IsZero() {
			u.interpretLayer(s.sighting)
		} else {
			u.interpretManifest(ctx, s, recent)
		}
	}
	for at, p := range u.pulls {
		switch age := time.Since(p.at); {
		case age < settleTime:
			wake(u.wakeTracker)
		case !p.isSettled:
			p.isSettled = true
			u.countPlatform(at.client, p.candidates)
		case age > time.Minute:
			delete(u.pulls, at)
		}
	}
}

func (u *Tracker) interpretLayer(s sighting) {
	if p := u.pulls[clientRepo{s.client, s.manifest}]; p != nil {
		u.countPlatform(s.client, slices.DeleteFunc(slices.Clone(p.candidates), func(c candidate) bool { return !slices.Contains(c.parts, s.blob) }))
	}
}

// countPlatform records the platform of some candidates, if they all have the same.
func (u *Tracker) countPlatform(client string, candidates []candidate) {
	if slices.ContainsFunc(candidates, func(c candidate) bool { return c.platform != candidates[0].platform }) {
		return
	}
	now := u.now().UTC()
	for _, c := range candidates {
		u.platforms.Add(client, c.platform)
		isRecorded := func(p Platform) bool { return p.Name == c.platform && now.Sub(p.Used) < 24*time.Hour }
		for _, was := range u.recentlyGiven(c.index) {
			if !slices.ContainsFunc(was.Platforms, isRecorded) {
				u.amend(was, func(next *Record) { next.Platforms = []Platform{{Name: c.platform, Used: now}} })
			}
		}
	}
}

// recentlyGiven returns the records under whose names a client may just have been given an image.
func (u *Tracker) recentlyGiven(image Ref) []*Record {
	return slices.DeleteFunc(u.records.withVersion(image), func(x *Record) bool {
		return u.now().Sub(x.Versions[x.IndexOf(image.Digest)].Used) > 2*Coarsest
	})
}

func (u *Tracker) interpretManifest(ctx context.Context, s sighted, recent map[Ref][]Ref) {
	d := s.manifest.Digest
	isRuntime := s.blob.IsZero()
	if !u.isCached(s.manifest, d) || !isRuntime && !slices.Contains(u.layersOf(d), s.blob) {
		return
	}
	indexes := u.indexesWith(ctx, s.manifest, recent)
	if ended, _ := u.ended.Peek(s.manifest.Repository()); !s.at.After(ended) && !u.store.Holds(d) {
		return // it was purged since
	}
	if platform, isPart := indexes[s.last.Digest]; !isRuntime && (isPart || s.last.Digest == d) {
		u.recordUse(Request{Ref: s.last.tag}, s.last.Found, platform, s.isBulk)
		return
	}
	isCovered := slices.ContainsFunc(u.recentlyGiven(s.manifest), func(x *Record) bool { return x.Tag != "" && x.coversRead(s.isBulk) })
	for index, platform := range indexes {
		if len(u.recentlyGiven(s.manifest.At(index))) == 0 {
			continue
		}
		isCovered = true
		if isRuntime && platform != "" {
			u.addCandidate(clientRepo{s.client, s.manifest.Repository()}, candidate{s.manifest.At(index), platform, u.layersOf(d)})
		}
	}
	mayBePlatform := u.options.Peers != nil && isRuntime && len(u.layersOf(d)) > 0
	if !isCovered && mayBePlatform && !s.isRepeated { // another member may be recording its index right now
		s.isRepeated = true
		u.enqueue(s)
		return
	}
	if !isCovered && !(s.attests && u.isSignature(s.manifest)) {
		u.recordUse(Request{Ref: s.manifest, Client: s.client}, store.Found{Desc: content.Desc{Digest: d}}, "", s.isBulk)
	}
	for _, x := range u.recentlyGiven(s.manifest) {
		u.recordKind(x.Ref(), false, s.attests)
	}
}

// isSignature reports whether a manifest belongs to another one, and is no image itself.
func (u *Tracker) isSignature(ref Ref) bool {
	doc := u.store.PeekManifest(ref.Digest)
	return doc != nil && !doc.Subject().IsZero() && !doc.IsImage()
}

func (u *Tracker) layersOf(image Digest) (layers []Digest) {
	for _, part := range u.catalog.PartsOf(image) {
		if part.Layer {
			layers = append(layers, part.Digest)
		}
	}
	return layers
}

func (u *Tracker) addCandidate(at clientRepo, c candidate) {
	p := u.pulls[at]
	if p == nil || time.Since(p.at) > time.Minute {
		p = &pull{}
		u.pulls[at] = p
	}
	p.candidates = append(p.candidates[max(0, len(p.candidates)-maxCandidates):], c)
	p.at = time.Now()
	p.isSettled = false
}

// indexesWith returns the indexes that have a manifest, and its platform in each. recent caches the results of recentImages.
func (u *Tracker) indexesWith(ctx context.Context, image Ref, recent map[Ref][]Ref) map[Digest]string {
	var refs []Ref
	for _, parent := range u.catalog.ParentsOf(image.Digest) {
		refs = append(refs, image.At(parent))
	}
	repo := image.Repository()
	if u.options.Peers != nil {
		if len(recent[repo]) < maxRecent { // a small repository is cheap to read, and may have gained an image in this pass
			recent[repo] = u.recentImages(repo)
		}
		refs = append(refs, recent[repo]...)
	}
	indexes := map[Digest]string{}
	found, _ := u.survey(ctx, Question{Parts: refs, Contents: true})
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

func (u *Tracker) recentImages(repo Ref) (refs []Ref) {
	records := u.records.In(repo)
	slices.SortFunc(records, func(a, b *Record) int { return b.Used.Compare(a.Used) })
	for _, x := range records[:min(len(records), maxRecent)] {
		for _, v := range x.Versions {
			refs = append(refs, repo.At(v.Digest))
		}
	}
	return refs
}
