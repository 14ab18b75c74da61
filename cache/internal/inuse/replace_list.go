package inuse

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// listKeeper turns named lists into records.
//
// A named list keeps the images that a cluster runs in use, although no node asks for them. Each entry lists the record of a digest. If it
// has a tag, it also lists the tag's record, because that is the name that a new node asks for. But a list never says what a tag points
// to: only the registry does, so whoever sends a list cannot change what clients get.
type listKeeper struct{ *inspector }

const (
	lookupsAtOnce = 8
	lookupTimeout = 30 * time.Second
)

// ListEntry is an image on a list. It is an unnamed type, so that the server can spell it without the cache exporting it.
type ListEntry = struct {
	Places     []Ref    // where it may be, in the order in which clients look, each with a tag, a digest or both
	Platforms  []string // of the nodes that may run it
	IsObserved bool     // the digest is only what a pod reports; new nodes request the tag
	Obstacle   string   // if set, the image is not looked up, and is at risk for this Reason
}

func isPulledByTag(e ListEntry) bool {
	return e.Places[0].Tag != "" && (e.IsObserved || e.Places[0].Digest.IsZero())
}

func (k *listKeeper) replace(ctx context.Context, list string, entries []ListEntry, isComplete bool) (skipped, failed []error, left int) {
	skipped = make([]error, len(entries))
	failed = make([]error, len(entries))
	found := make([][]located, len(entries))
	var lookups sync.WaitGroup
	slots := make(chan struct{}, lookupsAtOnce)
	for i, e := range entries {
		if len(e.Places) == 0 {
			continue
		}
		slots <- struct{}{}
		lookups.Go(func() {
			records, err := k.locate(ctx, e)
			found[i] = records
			if isPermanent(err) {
				skipped[i] = err
			} else {
				failed[i] = err
			}
			<-slots
		})
	}
	lookups.Wait()
	listings := listingsOf(list, entries, found)
	var changes []*Record
	for _, next := range slices.Concat(found...) {
		if k.setListing(next.Record, listings[next.Ref()]) {
			changes = append(changes, next.Record)
		}
	}
	isComplete = isComplete && ctx.Err() == nil && errors.Join(failed...) == nil
	for _, was := range k.records.All() {
		l := was.ListingIn(list)
		isOnList := l.List != "" && !l.Left
		if _, stays := listings[was.Ref()]; stays || !isOnList || !isComplete {
			continue
		}
		next := Of(was.Ref())
		l.Left = true
		k.setListing(next, l)
		changes = append(changes, next)
		if was.Tag == "" {
			left++
		}
	}
	k.records.put(changes...)
	return skipped, failed, left
}

// listingsOf returns the listing of each name, which several entries may share.
func listingsOf(list string, entries []ListEntry, found [][]located) map[Ref]Listing {
	listings := map[Ref]Listing{}
	for i, e := range entries {
		for _, x := range found[i] {
			l, isShared := listings[x.Ref()]
			l.List = list
			l.Observed = x.Tag == "" && e.IsObserved && (l.Observed || !isShared)
			l.Obstacle = cmp.Or(l.Obstacle, x.obstacle)
			for _, p := range e.Platforms {
				l.Platforms = append(l.Platforms, PlatformName(p))
			}
			slices.Sort(l.Platforms)
			l.Platforms = slices.Compact(l.Platforms)
			listings[x.Ref()] = l
		}
	}
	return listings
}

// isPermanent reports whether a listed image cannot be kept however often that is tried.
func isPermanent(err error) bool {
	return content.IsAbsent(err) || errors.Is(err, content.ErrUnsupported) || ProblemOf(err).Reason == Blocked
}

// setListing adds a listing to the next record of a name, and reports whether that record has any news.
func (k *listKeeper) setListing(next *Record, l Listing) bool {
	was, now := cmp.Or(k.records.Find(next.Ref()), &Record{}), k.now().UTC()
	old := was.ListingIn(l.List)
	if old.SaysSame(l) && len(next.Versions) == 0 && !was.IsDue(was.Used, now) {
		return false
	}
	l.At = system.Later(now, old.At.Add(1))
	next.First, next.Used, next.Listings = now, system.Later(now, was.Ended.Add(1)), []Listing{l}
	return true
}

func (k *listKeeper) setDigests(list string, digests []Digest, isComplete bool) {
	wanted := map[Digest]bool{}
	for _, r := range k.records.All() {
		if isComplete && r.ListingIn(list).List != "" {
			wanted[r.Digest] = false
		}
	}
	for _, d := range digests {
		wanted[d] = true
	}
	for d, isWanted := range wanted {
		name := Ref{Registry: content.ListsRegistry, Repo: "skipped", Kind: content.KindManifest, Digest: d}
		if old := k.records.Find(name).ListingIn(list); old.List == "" || old.Left == isWanted {
			next := Of(name)
			next.Used = system.Later(k.now(), old.At.Add(1)).UTC() // another member's clock may be ahead
			next.Listings = []Listing{{List: list, At: next.Used, Left: !isWanted}}
			k.records.put(next)
		}
	}
}
