package inuse

import (
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Stored is what the owner last found out about the content.
type Stored struct {
	At        time.Time        `json:"at"`
	Complete  content.Digest   `json:"complete,omitzero"`   // the newest version that was found complete
	Named     time.Time        `json:"named,omitzero"`      // of that version, then
	Platforms string           `json:"platforms,omitempty"` // for which it was
	Manifests int              `json:"manifests,omitempty"` // Parts begins with this many manifests,
	Blobs     int              `json:"blobs,omitempty"`     // and this many blobs, of the complete version
	Parts     []content.Digest `json:"parts,omitempty"`     // the rest are referrers lists, and parts of newer versions

	// Sizes has the size of each part: at least 1, or 0 if only an earlier version needs the part. Files of release 1.0.0 lack it.
	Sizes []int64 `json:"sizes,omitempty"`
}

// isCurrent reports whether the newest version needs part i.
func (s Stored) isCurrent(i int) bool { return len(s.Sizes) == 0 || s.Sizes[i] > 0 }

func (s Stored) currentParts() (parts []Digest) {
	if !slices.Contains(s.Sizes, 0) {
		return s.Parts
	}
	for i, d := range s.Parts {
		if s.isCurrent(i) {
			parts = append(parts, d)
		}
	}
	return parts
}

// entry describes part i. Kinds are recorded only for the complete version; further parts count as blobs.
func (s Stored) entry(i int) Entry {
	e := Entry{Digest: s.Parts[i], Kind: content.KindBlob}
	if i < s.Manifests {
		e.Kind = content.KindManifest
	}
	if len(s.Sizes) > 0 {
		e.Size = s.Sizes[i]
	}
	return e
}

// hadPart reports whether the newest version was once found complete, with part i.
func (r *Record) hadPart(i int) bool {
	return r.Stored.Complete == r.Newest().Digest && i < r.Stored.Manifests+r.Stored.Blobs
}

func (s Stored) saysSame(other Stored) bool {
	isSameVersion := s.Complete == other.Complete && s.Platforms == other.Platforms
	isSameContent := s.Manifests+s.Blobs == other.Manifests+other.Blobs && slices.Equal(s.Parts, other.Parts)
	return isSameVersion && isSameContent && slices.Equal(s.Sizes, other.Sizes)
}

// supersedes reports whether s replaces other in a merge. A file that release 1.0.0 wrote may have the same result without its sizes.
func (s Stored) supersedes(other Stored) bool {
	return s.At.After(other.At) || s.At.Equal(other.At) && len(s.Sizes) > len(other.Sizes)
}

// storedOf returns what is to be recorded of an image's content. An earlier complete version stays until the newest one is complete.
func storedOf(x *Record, platforms string, newest state) Stored {
	v := x.Newest()
	if newest.isComplete() {
		s := Stored{Complete: v.Digest, Named: v.Named, Platforms: platforms, Manifests: len(newest.manifests), Blobs: len(newest.blobs)}
		return s.with(newest)
	}
	s := x.Stored
	i := slices.Index(s.Parts, v.Digest)
	isMeasured := i >= 0 && s.entry(i).Size > 0
	// An image that has lost a manifest must not look smaller, or it would seem to fit and the manifest would be fetched again.
	if !isMeasured || !slices.ContainsFunc(newest.missing, isDocument) {
		s.Parts = s.Parts[:s.Manifests+s.Blobs]
		s.Sizes = make([]int64, len(s.Parts))
	}
	return s.with(newest)
}

// with returns s with the parts of an image added.
func (s Stored) with(image state) Stored {
	s.Parts = slices.Clone(s.Parts)
	s.Sizes = slices.Clone(s.Sizes)
	for n, e := range slices.Concat(image.manifests, image.blobs, image.lists) {
		isCounted := n >= len(s.Parts) && n < s.Manifests+s.Blobs // the same digest may be both a manifest and a blob
		if i := slices.Index(s.Parts, e.Digest); i >= 0 && !isCounted {
			s.Sizes[i] = max(1, e.Size, s.Sizes[i])
		} else {
			s.Parts = append(s.Parts, e.Digest)
			s.Sizes = append(s.Sizes, max(1, e.Size))
		}
	}
	return s
}
