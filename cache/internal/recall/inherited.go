package recall

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Inherited is a record of the tidepool behind an upstream. It applies only to content of that upstream. These records have a list of their
// own, because a Record in the main list applies to the content of every upstream.
type Inherited struct {
	Upstream string `json:"upstream"`
	Hops     int    `json:"hops,omitempty"` // how many instances have passed it on, so that none of them lifts another's recall
	Recall   Record `json:"recall"`
}

// maxHops ends the travel of a record between instances that are each other's upstreams.
const maxHops = 8

// Key implements keyed.Entry.
func (x Inherited) Key() string { return fmt.Sprintf("%s %d %s", x.Upstream, x.Hops, x.Recall.Digest) }

// Check implements keyed.Entry.
func (x Inherited) Check() error {
	if x.Upstream == "" || x.Hops < 0 || x.Hops > maxHops {
		return errors.New("it has no upstream, or has passed too many")
	}
	return x.Recall.Check()
}

// Merge implements keyed.Entry.
func (x Inherited) Merge(other Inherited) Inherited {
	x.Recall = x.Recall.Merge(other.Recall)
	return x
}

// For returns what is refused of a registry's content. s may be nil.
func (s *Set) For(registry string) *Set {
	if registry = content.CanonicalRegistry(registry); s != nil && s.byUpstream[registry] != nil {
		return s.byUpstream[registry]
	}
	return s
}

// IsRefusedByUpstream reports whether the content of any upstream may not have a digest. s may be nil.
func (s *Set) IsRefusedByUpstream(d content.Digest) bool {
	if s == nil {
		return false
	}
	for _, scoped := range s.byUpstream {
		if scoped.Refused(d) != nil {
			return true
		}
	}
	return false
}

// combine returns the set of this server's own records, with one for each upstream that has recalled something; nil if nobody has.
func combine(own map[string]Record, inherited map[string]Inherited, now time.Time) *Set {
	records := map[string]map[string]Record{}
	for key, x := range inherited {
		if x.Recall.Undone {
			continue
		}
		upstream := content.CanonicalRegistry(x.Upstream)
		if records[upstream] == nil {
			records[upstream] = maps.Clone(own)
		}
		records[upstream][key] = x.Recall
	}
	s := newSet(own, now)
	if len(records) == 0 {
		return s
	}
	s = cmp.Or(s, &Set{ID: lastSet.Add(1), Since: now})
	s.byUpstream = map[string]*Set{}
	for upstream, all := range records {
		s.byUpstream[upstream] = newSet(all, now)
	}
	return s
}
