package inuse

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// FailureLasts is how long a failed pull counts. The kubelet waits up to five minutes before it retries.
const FailureLasts = 10 * time.Minute

// maxFailedParts is more than the parallel requests of a few failed pulls.
const maxFailedParts = 32

// Failure has the parts of a repository that a client has just failed to get. It is an entry of a keyed.List that is not saved.
type Failure struct {
	Client   string           `json:"client"`
	Registry string           `json:"registry"`
	Repo     string           `json:"repo"`
	At       time.Time        `json:"at"`
	Parts    []content.Digest `json:"parts,omitempty"` // the latest first; none: the client has had its retry
}

// Key implements keyed.Entry.
func (f Failure) Key() string { return f.Client + " " + f.Registry + "/" + f.Repo }

// Check implements keyed.Entry.
func (f Failure) Check() error {
	if f.Client == "" || f.Repo == "" || len(f.Parts) > maxFailedParts {
		return errors.New("it lacks the client or the repository, or has too many parts")
	}
	return nil
}

// Merge returns the later entry. If two are equally late, the one that allows less counts.
func (f Failure) Merge(other Failure) Failure {
	byKey := func(a, b content.Digest) int { return cmp.Compare(a.Key(), b.Key()) }
	if cmp.Or(other.At.Compare(f.At), cmp.Compare(len(f.Parts), len(other.Parts)), slices.CompareFunc(other.Parts, f.Parts, byKey)) > 0 {
		return other
	}
	return f
}

// Current returns the parts, unless the failure is too old.
func (f Failure) Current(now time.Time) []content.Digest {
	if now.Sub(f.At) > FailureLasts {
		return nil
	}
	return f.Parts
}

// With returns the entry that replaces f after a further failure.
func (f Failure) With(part content.Digest, now time.Time) Failure {
	others := slices.DeleteFunc(slices.Clone(f.Current(now)), func(d content.Digest) bool { return d == part })
	f.Parts = slices.Insert(others[:min(len(others), maxFailedParts-1)], 0, part)
	f.At = system.Later(now, f.At.Add(1))
	return f
}

// Without returns the entry that replaces f after the client's retry, for an image with these missing parts.
func (f Failure) Without(parts []content.Digest) Failure {
	f.Parts = slices.DeleteFunc(slices.Clone(f.Parts), func(d content.Digest) bool { return slices.Contains(parts, d) })
	f.At = f.At.Add(1)
	return f
}
