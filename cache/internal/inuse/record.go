package inuse

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Period is how long an image is in use after its last request.
const Period = 30 * 24 * time.Hour

// maxVersions limits the digests of a tag that are remembered while none of them becomes complete.
const maxVersions = 8

// Record is a tag or a digest in use. It is an entry of a keyed.List, and is not changed once it is in one.
type Record struct {
	Registry string         `json:"registry"`
	Repo     string         `json:"repo"`
	Tag      string         `json:"tag,omitempty"`
	Digest   content.Digest `json:"digest,omitzero"`

	First time.Time `json:"first,omitzero"` // use
	Used  time.Time `json:"used,omitzero"`  // last, see IsDue
	Ended time.Time `json:"ended,omitzero"` // by a purge or a deletion upstream; nothing earlier counts
	Uses  uint32    `json:"uses,omitempty"` // that were recorded after the first

	Built    time.Time `json:"built,omitzero"`    // when a builder last used it, to the day
	Attested time.Time `json:"attested,omitzero"` // the same for a client that pulls attestations

	Versions  []Version  `json:"versions,omitempty"`  // that nodes may run, the newest first, back to the newest complete one
	Platforms []Platform `json:"platforms,omitempty"` // that runtimes have fetched, by name
	Guess     string     `json:"guess,omitempty"`     // the probable platform, if no runtime fetches any
	Listings  []Listing  `json:"listings,omitempty"`  // by the names of the lists

	Stored    Stored       `json:"stored,omitzero"`
	Confirmed Confirmation `json:"confirmed,omitzero"`
}

// Version is a digest that a client was given.
type Version struct {
	Digest    content.Digest `json:"digest"`
	MediaType string         `json:"type,omitempty"`
	Size      int64          `json:"size,omitempty"`
	Named     time.Time      `json:"named"`                // when the tag was last known to resolve to it; this orders the versions
	Used      time.Time      `json:"used"`                 // when a client last got it
	Chosen    bool           `json:"chosen,omitempty"`     // by a rule or a recall: the registry named another digest
	OnlyBuilt bool           `json:"only_built,omitempty"` // only builders or the clients of an artifact got it, so no node runs it
}

// Platform says when a runtime last fetched the manifest for a platform.
type Platform struct {
	Name string    `json:"name"`
	Used time.Time `json:"used"`
}

// Confirmation says when a registry that is asked with credentials last confirmed the image.
type Confirmation struct {
	At     time.Time `json:"at"`
	Public bool      `json:"public,omitempty"` // it did so without the credentials too
}

// Of returns an empty record for a tag or a digest.
func Of(name content.Ref) *Record {
	return &Record{Registry: name.Registry, Repo: name.Repo, Tag: name.Tag, Digest: name.Digest}
}

// Ref returns the tag or the digest.
func (r *Record) Ref() content.Ref {
	return content.Ref{Registry: r.Registry, Repo: r.Repo, Kind: content.KindManifest, Tag: r.Tag, Digest: r.Digest}
}

// Key implements keyed.Entry.
func (r *Record) Key() string {
	if r == nil {
		return ""
	}
	return r.Ref().String()
}

// Check implements keyed.Entry.
func (r *Record) Check() error {
	switch {
	case r == nil:
		return errors.New("it is empty")
	case slices.ContainsFunc(r.Versions, func(v Version) bool { return v.Digest.IsZero() }):
		return errors.New("a version lacks its digest")
	case r.Stored.Manifests < 0 || r.Stored.Blobs < 0 || r.Stored.Manifests > len(r.Stored.Parts)-r.Stored.Blobs:
		return errors.New("it counts more parts than it has")
	case len(r.Stored.Sizes) > 0 && (len(r.Stored.Sizes) != len(r.Stored.Parts) || slices.Min(r.Stored.Sizes) < 0):
		return errors.New("its sizes do not match its parts")
	}
	return r.Ref().Check()
}

// Merge returns what two records of one name say together.
func (r *Record) Merge(other *Record) *Record {
	m := Of(r.Ref())
	m.Ended = system.Later(r.Ended, other.Ended)
	for _, x := range []*Record{r, other} {
		if !x.Used.After(m.Ended) {
			continue
		}
		if m.First.IsZero() || !x.First.IsZero() && x.First.Before(m.First) {
			m.First = x.First
		}
		if m.Guess == "" || x.Guess != "" && x.Guess < m.Guess {
			m.Guess = x.Guess
		}
		m.Built = system.Later(m.Built, x.Built)
		m.Attested = system.Later(m.Attested, x.Attested)
		if x.Stored.supersedes(m.Stored) {
			m.Stored = x.Stored
		}
		if x.Confirmed.At.After(m.Confirmed.At) {
			m.Confirmed = x.Confirmed
		}
		m.Used, m.Versions, m.Platforms = system.Later(m.Used, x.Used), append(m.Versions, x.Versions...), append(m.Platforms, x.Platforms...)
		m.Listings, m.Uses = append(m.Listings, x.Listings...), max(m.Uses, x.Uses)
	}
	m.Versions, m.Platforms, m.Listings = mergeVersions(m.Versions, m.Stored), mergePlatforms(m.Platforms), mergeListings(m.Listings)
	return m
}

func mergeVersions(all []Version, stored Stored) (merged []Version) {
	slices.SortStableFunc(all, func(a, b Version) int {
		return cmp.Or(b.Named.Compare(a.Named), cmp.Compare(a.Digest.Key(), b.Digest.Key()), b.Used.Compare(a.Used))
	})
	for _, v := range all {
		i := slices.IndexFunc(merged, func(x Version) bool { return x.Digest == v.Digest })
		switch {
		case i >= 0:
			merged[i].Used = system.Later(merged[i].Used, v.Used)
			merged[i].OnlyBuilt = merged[i].OnlyBuilt && v.OnlyBuilt
		case len(merged) < maxVersions && (len(merged) == 0 || !v.Named.Before(stored.Named)):
			merged = append(merged, v)
		}
	}
	return merged
}

func mergePlatforms(all []Platform) []Platform {
	slices.SortStableFunc(all, func(a, b Platform) int { return cmp.Or(cmp.Compare(a.Name, b.Name), b.Used.Compare(a.Used)) })
	return slices.Clone(slices.CompactFunc(all, func(a, b Platform) bool { return a.Name == b.Name }))
}

// IsLive reports whether the image is in use. A nil record is not.
func (r *Record) IsLive(now time.Time) bool {
	switch {
	case r == nil || len(r.Versions) == 0:
		return false
	case len(r.Listings) > 0:
		return r.IsListed(now) || r.WasRequested(now)
	}
	return now.Sub(r.Used) <= Period
}

// Newest returns the version that clients were given last; zero: there is none.
func (r *Record) Newest() (v Version) {
	if r != nil && len(r.Versions) > 0 {
		v = r.Versions[0]
	}
	return v
}

// IndexOf returns the position of a digest in Versions, or -1.
func (r *Record) IndexOf(d content.Digest) int {
	if r == nil {
		return -1
	}
	return slices.IndexFunc(r.Versions, func(v Version) bool { return v.Digest == d })
}

// mayRun reports whether a node may have been given a digest under this name.
func (r *Record) mayRun(d Digest) bool {
	i := r.IndexOf(d)
	return i >= 0 && !r.Versions[i].OnlyBuilt
}

// Coarsest is how much earlier than the last use Used may be.
const Coarsest = 6 * time.Hour

// IsDue reports whether a use is worth recording, if the last recorded one was at a time. Each change is saved and sent to all members,
// so the intervals grow with the age of the record.
func (r *Record) IsDue(last, now time.Time) bool {
	return now.Sub(last) >= min(max(time.Second, r.Used.Sub(r.First)), Coarsest)
}

// IsRegular reports whether the image was used on several days, however long ago.
func (r *Record) IsRegular() bool { return r.Used.Sub(r.First) >= regularSpan }
