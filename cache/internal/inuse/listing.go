package inuse

import (
	"cmp"
	"slices"
	"time"
)

// RollbackPeriod is how long an image is still in use after it has left a list.
const RollbackPeriod = 7 * 24 * time.Hour

// Listing says that an image is on a named list, or was. Nodes that have an image never ask for it again, so only a list of what they run
// keeps it in use. A listing does not expire: when the job that sends the list fails, nothing is lost.
type Listing struct {
	List      string    `json:"list"`
	At        time.Time `json:"at"`                  // of the last change
	Left      bool      `json:"left,omitempty"`      // at that time
	Platforms []string  `json:"platforms,omitempty"` // of the nodes, sorted
	Observed  bool      `json:"observed,omitempty"`  // pods run this digest, but new nodes request its tag
	Obstacle  Reason    `json:"obstacle,omitempty"`  // why the image could not be looked up
}

// SaysSame reports whether two listings differ only in their time.
func (l Listing) SaysSame(other Listing) bool {
	isSameState := l.Left == other.Left && l.Observed == other.Observed && l.Obstacle == other.Obstacle
	return l.List == other.List && isSameState && slices.Equal(l.Platforms, other.Platforms)
}

// ListingIn returns what a record says about one list; zero: it was never on it.
func (r *Record) ListingIn(list string) (l Listing) {
	if r != nil {
		if i := slices.IndexFunc(r.Listings, func(l Listing) bool { return l.List == list }); i >= 0 {
			l = r.Listings[i]
		}
	}
	return l
}

// isOnList reports whether a list has the image now.
func (r *Record) isOnList() bool {
	return slices.ContainsFunc(r.Listings, func(l Listing) bool { return !l.Left })
}

// obstacle returns why nothing is known of a listed image; "": something is, or it is not listed.
func (r *Record) obstacle() Reason {
	for _, l := range r.Listings {
		isRequested := !l.Left && !l.Observed
		if isRequested && (l.Obstacle == Unconfigured || l.Obstacle != "" && len(r.Versions) == 0) {
			return l.Obstacle
		}
	}
	return ""
}

// isOnlyObserved reports whether a digest is kept only because pods report it. No node requests it, and a pod's digest may stem from a
// local import or from another registry.
func (r *Record) isOnlyObserved(now time.Time) bool {
	return len(r.Listings) > 0 && !r.WasRequested(now) && !slices.ContainsFunc(r.Listings, func(l Listing) bool { return !l.Observed })
}

// IsListed reports whether a list has the image, or had it within the RollbackPeriod. A nil record is not listed.
func (r *Record) IsListed(now time.Time) bool {
	return r != nil && slices.ContainsFunc(r.Listings, func(l Listing) bool { return !l.Left || now.Sub(l.At) <= RollbackPeriod })
}

// WasRequested reports whether a client has got the image within the Period. Lists change Used, but not that of a version.
func (r *Record) WasRequested(now time.Time) bool {
	return slices.ContainsFunc(r.Versions, func(v Version) bool { return now.Sub(v.Used) <= Period })
}

// mergeListings keeps the last change for each list. Of two at the same time, the one that keeps the image counts.
func mergeListings(all []Listing) []Listing {
	left := func(l Listing) int {
		switch {
		case l.Left:
			return 1
		case l.Observed || l.Obstacle != "": // a file that release 1.0.0 wrote may have the same listing without these
			return -1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b Listing) int {
		return cmp.Or(cmp.Compare(a.List, b.List), b.At.Compare(a.At), left(a)-left(b), slices.Compare(a.Platforms, b.Platforms))
	})
	return slices.Clone(slices.CompactFunc(all, func(a, b Listing) bool { return a.List == b.List }))
}

// listedPlatforms returns the platforms of the nodes of all lists that have the image. It is empty if none says.
func (r *Record) listedPlatforms() (all []string) {
	for _, l := range r.Listings {
		all = append(all, l.Platforms...)
	}
	return all
}

// ListedPart returns what a bucket and a backup get of a record: what lists say, but not what these disks hold or a registry has permitted.
func (r *Record) ListedPart() (part *Record, isListed bool) {
	if len(r.Listings) == 0 && r.Ended.IsZero() {
		return r, false
	}
	part = Of(r.Ref())
	part.First = r.First
	part.Used = r.Used
	part.Ended = r.Ended
	part.Versions = r.Versions
	part.Listings = r.Listings
	return part, len(r.Listings) > 0
}
