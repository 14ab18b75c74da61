package fair

import (
	"slices"
	"time"
)

// Visitors tells whether a client is alone. A copy that starts on Sunday night must leave Monday's builds their part, so it goes by who has
// come lately, and not by who is spending now. The zero value has seen nobody.
type Visitors []Visit

// Visit is when a client was last seen.
type Visit struct {
	Name  string    `json:"name"`
	Class Class     `json:"class,omitempty"`
	At    time.Time `json:"at"`
}

const (
	// aloneAfter is how long a client counts after its last request.
	aloneAfter = 7 * 24 * time.Hour

	// mostVisits is enough to find a visit of somebody else, because a name has two classes at most.
	mostVisits = 3

	// visitGrain is how exact the times are. It keeps the list from changing with each request.
	visitGrain = time.Hour
)

// See records a client's request, and reports whether that has changed the list.
func (all *Visitors) See(c Client, at time.Time) (isNews bool) {
	if c.Class == Background || c.Share != "" { // neither competes for what the shares leave
		return false
	}
	i := slices.IndexFunc(*all, func(v Visit) bool { return v.Name == c.Name && v.Class == c.Class })
	if i < 0 && len(*all) < mostVisits {
		*all = append(*all, Visit{c.Name, c.Class, at})
		return true
	}
	if i < 0 {
		i = slices.Index(*all, slices.MinFunc(*all, func(a, b Visit) int { return a.At.Compare(b.At) }))
	}
	if at.Sub((*all)[i].At) < visitGrain {
		return false
	}
	(*all)[i] = Visit{c.Name, c.Class, at}
	return true
}

// IsAlone reports whether nobody else has come lately. A bulk tool is not alone beside a runtime with the same name, because a whole
// site may be behind one address.
func (all Visitors) IsAlone(c Client, now time.Time) bool {
	return !slices.ContainsFunc(all, func(v Visit) bool {
		return now.Sub(v.At) < aloneAfter && (v.Name != c.Name || c.Class == Bulk && v.Class == Ordinary)
	})
}
