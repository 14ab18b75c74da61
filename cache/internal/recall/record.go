// Package recall has the list of images that operators have recalled, because they are known to be harmful.
package recall

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Record says that an image was recalled, or that this was undone. The latest record of a digest counts.
type Record struct {
	Digest string    `json:"digest"`
	Image  string    `json:"image"` // as it was recalled
	Reason string    `json:"because"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at"`
	Undone bool      `json:"undone,omitempty"`
	// Extra is kept and sent to other members unchanged. Fields that no decision here needs belong into it: during a rolling upgrade,
	// the members that are not upgraded yet would drop a new field.
	Extra string `json:"extra,omitempty"`

	// Manifests are the platforms of a recalled index. They are refused too, but for those in Shared: an earlier digest of the
	// same tag has them too.
	Manifests []string `json:"manifests,omitempty"`
	Shared    []string `json:"shared,omitempty"`
	// Blobs are refused unless an image uses them that is not recalled.
	Blobs []string `json:"blobs,omitempty"`
}

// With returns the record with more parts of the image. Of shared, only the image's own manifests count.
func (r Record) With(manifests, shared, blobs []string) Record {
	r.Manifests, r.Blobs = union(r.Manifests, manifests), union(r.Blobs, blobs)
	r.Shared = slices.DeleteFunc(union(r.Shared, shared), func(d string) bool {
		_, own := slices.BinarySearch(r.Manifests, d)
		return !own
	})
	return r
}

// Platforms returns the manifests that are refused with the image.
func (r Record) Platforms() (digests []string) {
	for _, d := range r.Manifests {
		if _, shared := slices.BinarySearch(r.Shared, d); !shared {
			digests = append(digests, d)
		}
	}
	return digests
}

// Key returns the digest.
func (r Record) Key() string { return r.Digest }

// Merge returns the record that counts of two for the same digest. Members may know different parts of one image.
func (r Record) Merge(other Record) Record {
	switch {
	case other.At.After(r.At):
		return other
	case !other.At.Equal(r.At):
		return r
	}
	r.Undone = r.Undone || other.Undone
	if cmp.Or(cmp.Compare(len(other.Extra), len(r.Extra)), cmp.Compare(other.Extra, r.Extra)) > 0 { // it only grows
		r.Extra = other.Extra
	}
	return r.With(other.Manifests, other.Shared, other.Blobs)
}

func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// Set has what is refused at one time. It does not change.
type Set struct {
	ID       uint64    // no other set has it
	Since    time.Time // when it was made
	digests  map[content.Digest]*Record
	blobs    map[content.Digest]*Record
	recalled int

	byUpstream map[string]*Set // see For
}

// Refused returns the record by which a manifest or a blob is refused, whatever uses it; nil if there is none.
func (s *Set) Refused(d content.Digest) *Record { return s.digests[d] }

// Suspect returns the record of a recalled image that needs a blob; nil if there is none.
func (s *Set) Suspect(d content.Digest) *Record { return s.blobs[d] }

var lastSet atomic.Uint64

// newSet returns nil if nothing is recalled.
func newSet(all map[string]Record, now time.Time) *Set {
	s := &Set{ID: lastSet.Add(1), Since: now, digests: map[content.Digest]*Record{}, blobs: map[content.Digest]*Record{}}
	for _, r := range all {
		if r.Undone {
			continue
		}
		s.recalled++
		for _, text := range r.Platforms() {
			s.digests[parsed(text)] = &r
		}
		for _, text := range r.Blobs {
			s.blobs[parsed(text)] = &r
		}
	}
	for _, r := range all { // after the platforms: the reason of what was named itself counts
		if !r.Undone {
			s.digests[parsed(r.Digest)] = &r
		}
	}
	if s.recalled == 0 {
		return nil
	}
	return s
}

// parsed returns the digest of a checked record.
func parsed(text string) content.Digest {
	d, _ := content.ParseDigest(text)
	return d
}

// Check returns an error if a digest of the record is none.
func (r Record) Check() error {
	for _, text := range slices.Concat([]string{r.Digest}, r.Manifests, r.Shared, r.Blobs) {
		if _, err := content.ParseDigest(text); err != nil {
			return err
		}
	}
	return nil
}
