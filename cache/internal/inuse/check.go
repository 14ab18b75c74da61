package inuse

import (
	"context"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// imagesAtOnce limits the memory of a check.
const imagesAtOnce = 500

// changedRecords returns the records whose images may consist of other parts now.
func (t *Tracker) changedRecords(todo backlog) recordSet {
	changed := recordSet{}
	repos := map[Ref]bool{}
	for scope := range todo.toCheck {
		if scope == scope.Repository() {
			repos[scope] = true
		} else {
			changed[t.records.Find(scope)] = struct{}{}
		}
	}
	for image := range todo.newAttachments {
		repos[image.Repository()] = true
	}
	for repo := range repos {
		hasNewAttachment := func(d Digest) bool { return todo.newAttachments[repo.At(d)] }
		for _, x := range t.records.In(repo) {
			if todo.toCheck[repo] || slices.ContainsFunc(x.Stored.Parts, hasNewAttachment) {
				changed[x] = struct{}{}
			}
		}
	}
	return changed
}

// checkImages finds out what the changed images, or all images, consist of and whether they are complete. It leaves out those that
// another member looks after.
func (t *Tracker) checkImages(ctx context.Context, changed recordSet, all bool) {
	due := slices.Collect(maps.Keys(changed))
	if all {
		due = t.records.All()
	}
	for batch := range slices.Chunk(t.owned(due), imagesAtOnce) {
		subjects := make([]subject, len(batch))
		for i, x := range batch {
			_, hasChanged := changed[x]
			mayHaveGrown := hasChanged || x.isArtifact()
			newest := target{x.Ref().At(x.Newest().Digest), t.audienceOf(x)}
			subjects[i] = subject{target: newest, record: x, asRecorded: !mayHaveGrown && x.class(t.now()) == ordinary}
		}
		for i, found := range t.inspect(ctx, subjects) {
			if ctx.Err() != nil {
				return
			}
			t.recordCheck(ctx, subjects[i], found)
		}
	}
}

// recordCheck writes the parts of an inspected image to its record, and gives the image to the completer if anything is missing.
func (t *Tracker) recordCheck(ctx context.Context, image subject, found state) {
	x := image.record
	stored := storedOf(x, string(image.audience), found)
	current, isUnverified := t.current(ctx, x)
	isComplete := found.isComplete() && !isUnverified
	if t.prefetches(x, current) && !isUnverified { // the tag has moved, and its new image is needed too
		next := t.inspect(ctx, []subject{{target: target{x.Ref().At(current), image.audience}, record: x}})[0]
		stored = stored.with(next)
		isComplete = isComplete && next.isComplete()
	}
	if !stored.saysSame(x.Stored) {
		stored.At = system.Later(t.now(), x.Stored.At.Add(1)).UTC()
		t.records.amend(x, func(record *Record) { record.Stored = stored })
	}
	if isComplete {
		t.completer.cancel(x.Ref())
	} else {
		t.completer.schedule(x)
	}
}
