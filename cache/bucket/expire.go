package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// Expire implements hosted.Bucket. It plans all repositories first, because a blob is freed only when the last of them has lost it.
func (b *Bucket) Expire(ctx context.Context, local hosted.Local, dryRun bool) (hosted.Expiry, error) {
	ctx = withSilence(ctx, longSilence)
	c := &cleaner{Bucket: b, local: local, every: interval(local)}
	if err := c.readClock(ctx); err != nil {
		return hosted.Expiry{}, err
	}
	if err := c.cleanChanges(ctx); err != nil { // the repairs depend on it, and it removes no content
		return hosted.Expiry{}, err
	}
	f := forecast{cleaner: c, loses: map[content.Ref]hosted.Stage{}, isImported: map[string]bool{}}
	err := c.list(ctx, c.Patience, c.replacedKeys(), "", maxPage, func(o Object) bool { f.isImported[o.Key] = true; return true })
	if err != nil {
		return hosted.Expiry{}, err
	}
	var plans []*plan
	err = c.eachRepository(ctx, func(r *contents) error {
		p, err := c.makePlan(ctx, r)
		if err == nil {
			plans = append(plans, p)
			err = f.addRepository(ctx, p)
		}
		return err
	})
	if err == nil {
		err = f.addBlobs(ctx)
	}
	if err != nil || dryRun {
		return f.Expiry, err
	}
	err = c.readNames(ctx)
	if err == nil {
		for _, p := range plans {
			err = errors.Join(err, c.carryOut(ctx, p), c.nameRepository(ctx, p.contents))
		}
		err = errors.Join(err, c.cleanBlobs(ctx))
	}
	if err != nil {
		f.Skipped = append(f.Skipped, fmt.Sprintf("garbage collection in the bucket is incomplete: %v", err))
	}
	return f.Expiry, nil
}

// readClock begins a run out of turn, which is safe. Like any run, it goes by the object store's clock.
func (c *cleaner) readClock(ctx context.Context) error {
	key := c.probeKeys() + rand.Text()
	if err := c.write(ctx, key, nil, Writing{}); err != nil {
		return err
	}
	probe, err := c.stat(ctx, key)
	c.now, c.isOutOfTurn = probe.Since, true
	return errors.Join(err, c.delete(ctx, key))
}

// forecast works out what plans remove, in this run and in those that follow from it.
type forecast struct {
	*cleaner
	hosted.Expiry
	loses map[content.Ref]hosted.Stage // when a repository loses a blob

	isImported map[string]bool // the keys below replaced/
}

// isHeld is that of the cleaner, without a request for each image.
func (f *forecast) isHeld(r *contents, d content.Digest) bool {
	return f.isImageListed(r, d) || f.isImported[f.replacedKey(r.At(d))]
}

// addRepository follows a plan through all stages, on a copy of its listing.
func (f *forecast) addRepository(ctx context.Context, p *plan) error {
	if err := f.addKept(ctx, p); err != nil {
		return err
	}
	left := &remainder{contents: *p.contents, rules: map[content.Digest]string{}, listed: p.manifests}
	left.manifests, left.tags = maps.Clone(p.manifests), maps.Clone(p.tags)
	for _, t := range p.oldTags {
		f.Expired = append(f.Expired, hosted.ExpiredTag(p.Tagged(t.name), t.rule))
	}
	for stage := range hosted.Stages {
		for _, t := range p.oldTags {
			if stage == max(hosted.ExpiredTag(p.Tagged(t.name), t.rule).Stage, hosted.AfterGrace) {
				delete(left.tags, t.name)
				left.rules[p.current[t.name].digest] = t.rule.Name
			}
		}
		var err error
		if stage == hosted.Now {
			err = f.removeExpired(ctx, p, left)
		} else {
			err = f.removeUnused(ctx, left, stage)
		}
		if err == nil {
			err = f.findLostBlobs(ctx, left, stage)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addKept adds the old tags that stay, with the clients that have pulled them.
func (f *forecast) addKept(ctx context.Context, p *plan) error {
	err := each(ctx, len(p.kept), func(ctx context.Context, i int) error {
		kept := &p.kept[i]
		record := p.pulled[kept.PulledAs.Tag]
		if kept.PulledAs.Tag == "" {
			record = p.read[kept.PulledAs.Digest]
		}
		if hasClient := record.Size > 0; !hasClient {
			return nil
		}
		client, _, err := f.read(ctx, record.Key, f.Patience)
		kept.Client = content.OneLine(string(client))
		return unlessMissing(err)
	})
	f.Kept = append(f.Kept, p.kept...)
	return err
}

// remainder is a repository as it would be after some stages.
type remainder struct {
	contents
	rules        map[content.Digest]string           // by which images have lost their tags
	children     map[content.Digest][]content.Digest // of all manifests in the listing; nil until they are needed
	listed       map[content.Digest]Object           // those manifests
	unneeded     []content.Digest                    // blobs of what has gone, unless another manifest needs them
	unneededSoon []content.Digest                    // the same for the next stage
}

func (f *forecast) removeExpired(ctx context.Context, p *plan, left *remainder) error {
	for _, x := range p.records {
		left.unneeded = append(left.unneeded, x.layers...)
	}
	isDeletedImage := func(o Object) bool {
		return isOfDeletedManifest(o) && !f.isOld(o, f.local.UnusedFor(hosted.Deleted))
	}
	waiting, err := f.findRecords(ctx, p.contents, isDeletedImage)
	if err != nil {
		return err
	}
	for _, x := range waiting {
		left.unneededSoon = append(left.unneededSoon, x.layers...)
	}
	for _, d := range p.expired {
		if f.isHeld(p.contents, d) {
			continue
		}
		if err := f.remove(ctx, left, d, hosted.Expired{Rule: f.termOf(ctx, p.contents, d, p.unused[d]).Rule}, false); err != nil {
			return err
		}
	}
	return nil
}

// removeUnused removes the manifests that expire by the end of the grace period, and the platforms that only they have.
func (f *forecast) removeUnused(ctx context.Context, left *remainder, stage hosted.Stage) error {
	left.unneeded, left.unneededSoon = append(left.unneeded, left.unneededSoon...), nil
	horizon := f.now.Add(f.local.UnusedFor(hosted.Deleted))
	for before := -1; before != len(left.manifests); {
		before = len(left.manifests)
		for _, d := range slices.SortedFunc(maps.Keys(left.manifests), compareDigests) {
			used, why, err := f.isUsed(ctx, &left.contents, d)
			if err != nil {
				return err
			}
			record, isMarked := left.unused[d]
			if used || !isMarked && why == replaced || isOfUntagged(record) && left.isPulledMerge(d) {
				continue
			}
			term := f.termOf(ctx, &left.contents, d, record)
			isDue := whyUnused(record) != hosted.Replaced || f.isOverAt(&left.contents, d, record, term, horizon)
			if !isDue || term.IsDryRun && stage != hosted.WithoutDryRun {
				continue
			}
			if rule, ok := left.rules[d]; ok {
				term.Rule = rule
			}
			if f.isHeld(&left.contents, d) {
				continue
			}
			if err := f.remove(ctx, left, d, hosted.Expired{Rule: term.Rule, Stage: stage}, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove removes a manifest with what belongs to it, as removeManifest does.
func (f *forecast) remove(ctx context.Context, left *remainder, d content.Digest, as hosted.Expired, isReferrer bool) error {
	o, exists := left.manifests[d]
	if !exists {
		return nil
	}
	if err := f.readManifests(ctx, left); err != nil {
		return err
	}
	children := left.children[d]
	if isReferrer && as.Stage == hosted.Now { // it is deleted as a client would, so its layers get the grace period
		left.unneededSoon = append(left.unneededSoon, children...)
	} else {
		left.unneeded = append(left.unneeded, children...)
	}
	delete(left.manifests, d)
	f.Bytes[as.Stage] += o.Size
	if isReferrer || slices.ContainsFunc(left.tagsOf(d), func(tag string) bool { return !isSignatureTag(tag) }) {
		as.Ref = left.At(d) // platforms and signatures are not listed by their digests
		f.Expired = append(f.Expired, as)
	}
	for _, tag := range hosted.AttachedTags(left.At(d)) {
		if left.tags[tag.Tag].Size > 0 {
			delete(left.tags, tag.Tag)
			as.Ref = tag
			f.Expired = append(f.Expired, as)
		}
	}
	for _, referrer := range left.referrers[d] {
		hasTag := slices.ContainsFunc(left.tagsOf(referrer), func(tag string) bool { return left.tags[tag].Size > 0 })
		if hasTag {
			continue
		}
		if err := f.remove(ctx, left, referrer, as, true); err != nil {
			return err
		}
	}
	return nil
}

func isSignatureTag(tag string) bool {
	_, is := content.AttachedTo(tag)
	return is
}

// findLostBlobs finds the blobs that a repository loses in a stage, because none of its remaining manifests needs them.
func (f *forecast) findLostBlobs(ctx context.Context, left *remainder, stage hosted.Stage) error {
	if len(left.unneeded) == 0 {
		return nil
	}
	if err := f.readManifests(ctx, left); err != nil {
		return err
	}
	isNeeded := map[content.Digest]bool{}
	for m := range left.manifests {
		for _, d := range left.children[m] {
			isNeeded[d] = true
		}
	}
	for _, d := range left.unneeded {
		if _, isLost := f.loses[left.Blob(d)]; isLost || isNeeded[d] {
			continue
		}
		f.loses[left.Blob(d)] = stage
		if record, isMarked := left.unused[d]; isMarked && !f.isOld(record, f.local.UnusedFor(hosted.Waiting)) { // a push may rely on it
			f.loses[left.Blob(d)] = max(stage, hosted.AfterGrace)
		}
	}
	left.unneeded = nil
	return nil
}

// readManifests reads all manifests of a repository, once for all stages.
func (f *forecast) readManifests(ctx context.Context, left *remainder) error {
	if left.children != nil {
		return nil
	}
	manifests := slices.Collect(maps.Keys(left.listed))
	children := make([][]content.Digest, len(manifests))
	err := each(ctx, len(manifests), func(ctx context.Context, i int) (err error) {
		children[i], err = f.childrenOf(ctx, left.At(manifests[i]))
		return unlessMissing(err)
	})
	left.children = make(map[content.Digest][]content.Digest, len(manifests))
	for i, d := range manifests {
		left.children[d] = children[i]
	}
	return err
}

// addBlobs adds up the blobs that all of their repositories lose.
func (f *forecast) addBlobs(ctx context.Context) error {
	earliest := func(o Object) hosted.Stage {
		if f.isOld(o, f.local.UnusedFor(hosted.Waiting)) {
			return hosted.Now
		}
		return hosted.AfterGrace
	}
	freedIn, prefix := map[content.Digest]hosted.Stage{}, f.Prefix+"has/"
	err := f.list(ctx, f.Patience, prefix, "", maxPage, func(o Object) bool {
		d, err := digestAt(o.Key, prefix)
		if err != nil {
			return true
		}
		repo, _ := parseRepository(strings.TrimSuffix(strings.TrimPrefix(o.Key, f.hasKeys(d)), "!"))
		stage, isLost := f.loses[repo.Blob(d)]
		if !isLost {
			stage = hosted.Stages
		}
		freedIn[d] = max(freedIn[d], stage, earliest(o))
		return true
	})
	if err != nil {
		return err
	}
	prefix = f.Prefix + "blobs/"
	return f.list(ctx, f.Patience, prefix, "", maxPage, func(o Object) bool {
		d, err := digestAt(o.Key, prefix)
		stage, isHad := freedIn[d]
		mayGetItsManifest := !isHad && earliest(o) != hosted.Now
		if err == nil && o.Key == f.blobKey(d) && stage < hosted.Stages && !mayGetItsManifest {
			f.Bytes[max(stage, earliest(o))] += o.Size
		}
		return true
	})
}
