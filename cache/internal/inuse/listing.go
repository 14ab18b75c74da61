package inuse

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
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
}

// SaysSame reports whether two listings differ only in their time.
func (l Listing) SaysSame(other Listing) bool {
	return l.List == other.List && l.Left == other.Left && slices.Equal(l.Platforms, other.Platforms)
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
		if l.Left {
			return 1
		}
		return 0
	}
	content.SortBy(all, func(a, b Listing) int {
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
