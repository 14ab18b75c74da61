package inuse

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// pullWindow is how long after a pull the image's parts may take to be recorded and to reach all members.
const pullWindow = 10 * time.Minute

// backlog collects the work for the tracker's next pass (track.go), so that requests and merges never wait for that work. Each set is the
// input of one step of processBacklog.
type backlog struct {
	// For checkImages.
	toCheck        map[Ref]bool // names, or whole repositories, whose images may consist of other parts now
	newAttachments map[Ref]bool // manifests for which a signature or a referrers list was fetched
	checkAll       bool         // the members or the options have changed

	toRenew        map[Ref]bool // for renewPermissions: the image's confirmation or its parts have changed
	toTouch        map[Ref]bool // for touchParts: the image was used again
	toEndProbation map[Ref]bool // for endProbation: the image was pulled just now, and not by a bulk client
}

func newBacklog() backlog {
	return backlog{
		toCheck: map[Ref]bool{}, newAttachments: map[Ref]bool{},
		toRenew: map[Ref]bool{}, toTouch: map[Ref]bool{}, toEndProbation: map[Ref]bool{},
	}
}

// takeBacklog returns the backlog, and begins an empty one.
func (t *Tracker) takeBacklog() backlog {
	t.mu.Lock()
	todo := t.backlog
	t.backlog = newBacklog()
	t.mu.Unlock()
	if todo.checkAll && t.placement != nil { // this member may have become the standby for copies that it had already
		for _, x := range t.records.All() {
			todo.toRenew[x.Ref()] = true
		}
	}
	return todo
}

// recordChanged adds the work that follows from a change of a record, here or at another member.
func (t *Tracker) recordChanged(c change) {
	before, after := cmp.Or(c.before, &Record{}), c.after
	name := after.Ref()
	isOtherImage := before.Newest().Digest != after.Newest().Digest || before.Guess != after.Guess
	hasOtherListings := !slices.EqualFunc(before.Listings, after.Listings, Listing.SaysSame)
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.hasPlatforms {
		t.backlog.toCheck[name.Repository()] = true
	}
	if isOtherImage || before.isRetired() || hasOtherListings {
		t.backlog.toCheck[name] = true
		t.completer.queue.RetrySoon(name)
	}
	if after.isArtifact() && len(after.Stored.Parts) > len(before.Stored.Parts) { // a client has requested another file
		t.backlog.toCheck[name] = true
	}
	if !before.Confirmed.At.Equal(after.Confirmed.At) || !before.Stored.At.Equal(after.Stored.At) {
		t.backlog.toRenew[name] = true
	}
	if c.before != nil && after.Uses > before.Uses {
		t.backlog.toTouch[name] = true
	}
	if !after.hasOnlyBulkReads() && t.now().Sub(after.lastRequest()) < pullWindow {
		t.backlog.toEndProbation[name] = true
	}
	t.replan()
}

// Recheck has a name checked again soon, or all names of a repository.
func (t *Tracker) Recheck(scope Ref) {
	if t == nil || !t.records.Has(scope) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.toCheck[scope] = true
	t.replan()
}

// RecheckAll has all images checked again soon, and what has failed tried again. Call it when the members or the options have changed.
func (t *Tracker) RecheckAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.checkAll = true
	t.confirmer.queue.Forget(t.confirmer.queue.Keys()...)
	t.completer.queue.RetrySoon(t.completer.queue.Keys()...)
	t.replan()
}

// Resolved records that the registry has just returned a digest for a tag or a list.
func (t *Tracker) Resolved(name Ref, d Digest) {
	if t == nil {
		return
	}
	image, isAttached := content.AttachedTo(name.Tag)
	if isAttached || name.Kind == content.KindReferrers {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.backlog.newAttachments[name.Repository().At(cmp.Or(image, name.Digest))] = true
		t.replan()
	} else if x := t.records.Find(name); x != nil && x.Newest().Digest != d {
		t.Recheck(name)
	}
}
