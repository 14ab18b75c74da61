// Package vanished has the record of a tag that its registry has deleted. All members of a cluster have these records, and each adds what
// only it knows: which parts of the image it stores, and who has pulled it there.
package vanished

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Record says that a tag has vanished. It is an entry of a keyed.List.
type Record struct {
	Registry string    `json:"registry"`
	Repo     string    `json:"repo"`
	Tag      string    `json:"tag"`
	Since    time.Time `json:"since"`           // when that was noticed; a later record replaces this one
	Ended    bool      `json:"ended,omitempty"` // the tag is back, or was purged; the record then has nothing more

	Digest    content.Digest `json:"digest,omitzero"`
	Confirmed time.Time      `json:"confirmed,omitzero"` // when the registry last named it
	Refused   bool           `json:"refused,omitempty"`  // the registry refuses the repository, in place of saying that it is gone
	Regular   bool           `json:"regular,omitempty"`  // nodes ran it on several days, unlike the image of a CI job
	// Platforms has all manifests and blobs that a pull needs, for each platform that is known.
	Platforms [][]content.Digest `json:"platforms,omitempty"`

	Stored   []content.Digest `json:"stored,omitempty"` // by any member
	Pull     Pull             `json:"pull,omitzero"`    // the last one
	Denied   []Pull           `json:"denied,omitempty"` // the last failed pulls of runtimes; see LatestDenials
	Pinned   bool             `json:"pinned,omitempty"`
	PinnedAt time.Time        `json:"pinned_at,omitzero"` // when Pinned or PinsOther last changed
	// PinsOther says that the tag had moved since it was pinned, so that its pin does not protect Digest.
	PinsOther bool `json:"pins_other,omitempty"`
}

// Pull says who has pulled a tag, and when.
type Pull struct {
	At      time.Time `json:"at"`
	Login   string    `json:"login,omitempty"`   // "": it had none
	Address string    `json:"address,omitempty"` // "": the client is not known
}

// Later returns the later one of two pulls. One whose client is known counts before others.
func (p Pull) Later(o Pull) Pull {
	order := cmp.Or(cmp.Compare(min(len(p.Address), 1), min(len(o.Address), 1)), p.At.Compare(o.At),
		strings.Compare(p.Login, o.Login), strings.Compare(p.Address, o.Address))
	if order < 0 {
		return o
	}
	return p
}

const (
	// severalRuntimes is how many must fail to pull a tag to show that it is still wanted. One alone may be a CI job that was run again.
	severalRuntimes = 2
	// deniedFor is how long a failed pull counts. Kubernetes retries at least every five minutes.
	deniedFor = 15 * time.Minute
)

// LatestDenials returns the last failed pull of each address, the latest first, and no more of them than IsWanted needs.
func LatestDenials(lists ...[]Pull) (latest []Pull) {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b Pull) int { return cmp.Or(b.At.Compare(a.At), strings.Compare(a.Address, b.Address)) })
	for _, p := range all {
		if len(latest) < severalRuntimes && !slices.ContainsFunc(latest, func(later Pull) bool { return later.Address == p.Address }) {
			latest = append(latest, p)
		}
	}
	return latest
}

// IsWanted reports whether several runtimes have lately failed to pull the tag.
func IsWanted(r Record, now time.Time) bool {
	return len(r.Denied) >= severalRuntimes && now.Sub(r.Denied[severalRuntimes-1].At) < deniedFor
}

// Ref returns the tag.
func (r Record) Ref() content.Ref {
	return content.Ref{Registry: r.Registry, Repo: r.Repo, Kind: content.KindManifest, Tag: r.Tag}
}

// Key returns the name of the tag.
func (r Record) Key() string { return r.Ref().String() }

// Check returns why a record cannot be used.
func (r Record) Check() error {
	if r.Tag == "" || r.Since.IsZero() || !r.Ended && r.Digest.IsZero() {
		return errors.New("it lacks the tag, its digest, or the time")
	}
	return r.Ref().Check()
}

// End returns the record that ends r.
func (r Record) End() Record {
	return Record{Registry: r.Registry, Repo: r.Repo, Tag: r.Tag, Since: r.Since, Ended: true}
}

// Merge returns the later record. If both are about the same time, it has what both know.
func (r Record) Merge(o Record) Record {
	switch order := r.Since.Compare(o.Since); {
	case order > 0:
		return r
	case order < 0:
		return o
	case r.Ended || o.Ended:
		return r.End()
	}
	r.Stored, r.Pull, r.Regular = sorted(r.Stored, o.Stored), r.Pull.Later(o.Pull), r.Regular || o.Regular
	r.Denied = LatestDenials(r.Denied, o.Denied)
	switch order := o.PinnedAt.Compare(r.PinnedAt); {
	case order > 0:
		r.Pinned, r.PinsOther, r.PinnedAt = o.Pinned, o.PinsOther, o.PinnedAt
	case order == 0:
		r.Pinned, r.PinsOther = r.Pinned || o.Pinned, r.PinsOther || o.PinsOther
	}
	return r
}

// Parts returns all manifests and blobs of the image, each once.
func (r Record) Parts() []content.Digest { return sorted(r.Platforms...) }

func sorted(lists ...[]content.Digest) []content.Digest {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b content.Digest) int { return strings.Compare(a.Key(), b.Key()) })
	return slices.Compact(all)
}

// IsCopy reports whether all of a platform is stored. Programs that look for updates only read manifests.
func (r Record) IsCopy() bool {
	lacks := func(d content.Digest) bool { return !slices.Contains(r.Stored, d) }
	return slices.ContainsFunc(r.Platforms, func(parts []content.Digest) bool { return !slices.ContainsFunc(parts, lacks) })
}

// Until returns when a record without a pin is forgotten: a period after the tag has vanished, or after its last pull.
func (r Record) Until(period time.Duration) time.Time {
	if r.Pull.At.After(r.Since) {
		return r.Pull.At.Add(period)
	}
	return r.Since.Add(period)
}

// WasInUse reports whether the tag was pulled within a period before it has vanished, or since.
func (r Record) WasInUse(period time.Duration) bool {
	return !r.Pull.At.IsZero() && r.Since.Sub(r.Pull.At) <= period
}
