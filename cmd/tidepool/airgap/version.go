package airgap

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// stamp says how new a bundle is. The zero stamp means that this is not known.
type stamp struct {
	List    string `json:"list,omitempty"`
	Number  int64  `json:"number,omitempty"`  // of the list; without one, see isOfRepair
	Written int64  `json:"written,omitempty"` // by the exporter's clock, as 20261231235959

	signer string
}

func (s stamp) isKnown() bool { return s.date() != 0 }

func (s stamp) date() int64 { return cmp.Or(s.Written, s.Number) }

// isOfRepair reports whether s is of a bundle that completes an earlier one. It has the number of that list, or else that bundle's date.
func (s stamp) isOfRepair() bool { return s.List == "" && s.Number != 0 }

func (s stamp) isOfSameList(other stamp) bool {
	return s.List != "" && s.List == other.List && s.signer == other.signer
}

// compare orders bundles of one list by their numbers, which grow even if the clock goes back, and all others by their dates. A bundle
// that completes a list comes just before it.
func (s stamp) compare(other stamp) int {
	switch {
	case s.isOfRepair() && other.isOfRepair():
		return cmp.Compare(s.Number, other.Number)
	case s.isOfRepair() && other.List != "":
		return cmp.Or(cmp.Compare(s.Number, other.Number), -1)
	case other.isOfRepair() && s.List != "":
		return -other.compare(s)
	case !s.isOfSameList(other):
		return cmp.Compare(s.date(), other.date())
	case s.Number != other.Number || s.Written == 0 || other.Written == 0:
		return cmp.Compare(s.Number, other.Number)
	}
	return cmp.Compare(s.Written, other.Written) // both were exported with the same receipt
}

// clockSlack is how far a bundle's date may be ahead of the site's clock: enough for a wrong time zone.
const clockSlack = 24 * time.Hour

// IsInFuture reports whether the date of a bundle shows that one of two clocks is wrong.
func IsInFuture(written, now time.Time) bool { return written.Sub(now) > clockSlack }

// winsByWrongClock reports whether s may be newer than other only because a clock was ahead. Receipts pass a number from the future on to
// all later lists, so among those the dates tell a late bundle from one that was exported with an old receipt.
func (s stamp) winsByWrongClock(other stamp, now time.Time) bool {
	horizon := bundle.NumberAt(now.Add(clockSlack))
	if !other.isKnown() || other.date() > horizon {
		return false
	}
	return s.date() > horizon || s.isOfSameList(other) && s.Number > horizon && s.date() < other.date()
}

// stampOfBundle returns the stamp of a bundle. One that completes an earlier bundle is as old as that, and no younger than itself.
func stampOfBundle(b *bundle.Bundle) stamp {
	s := stamp{Written: bundle.NumberAt(b.Created), signer: b.Signer}
	switch {
	case b.Completes != 0:
		s.Number, s.Written = b.Completes, min(b.Completes, s.Written)
	case b.Site != nil && b.Signer != "":
		s.List, s.Number = b.Site.Name, b.Site.Number
	}
	return s
}

// version is an image that bundles have offered under a name.
type version struct {
	Digest content.Digest `json:"digest"`
	stamp                 // of the newest of these bundles

	Brought bool     `json:"brought,omitempty"` // an import has put it under the name; otherwise somebody at the site may have
	Listed  bool     `json:"listed,omitempty"`  // a list has had the name since
	Damaged []string `json:"damaged,omitempty"` // platforms that an export could not get

	// Unfinished has the manifests that an import began to push. If it was interrupted, they may be there without a tag.
	Unfinished []content.Digest `json:"unfinished,omitempty"`
}

// maxVersions is how many versions of one name are remembered. One that is forgotten is older than all others, so it still loses.
const maxVersions = 12

func (r *Record) find(name string, d content.Digest) *version {
	if n := slices.IndexFunc(r.Versions[name], func(v *version) bool { return v.Digest == d }); n >= 0 {
		return r.Versions[name][n]
	}
	return nil
}

// newestBrought returns the newest version that an import has put under a name; nil: there is none.
func (r *Record) newestBrought(name string) (newest *version) {
	for _, v := range r.Versions[name] {
		if v.Brought && (newest == nil || v.compare(newest.stamp) > 0) {
			newest = v
		}
	}
	return newest
}

// add records that a bundle offers an image under a name, and returns its version.
func (r *Record) add(name string, d content.Digest, at stamp) *version {
	v := r.find(name, d)
	if v == nil {
		v = &version{Digest: d}
		r.Versions[name] = append(r.Versions[name], v)
	}
	v.renew(at)
	return v
}

// renew makes a version as new as a bundle, unless it is newer. A list says more than a bundle of the same date without one.
func (v *version) renew(at stamp) {
	if order := at.compare(v.stamp); order > 0 || order == 0 && v.List == "" {
		v.stamp = at
	}
}

// forgetOldVersions bounds the record. current has the digests that names have at the site.
func (r *Record) forgetOldVersions(current map[string]content.Digest) {
	for name, d := range current {
		if all := r.Versions[name]; len(all) > maxVersions {
			slices.SortStableFunc(all, func(a, b *version) int { return a.compare(b.stamp) })
			old := slices.Clone(all[:len(all)-maxVersions])
			r.Versions[name] = slices.DeleteFunc(all, func(v *version) bool { return slices.Contains(old, v) && v.Digest != d && v.Unfinished == nil })
		}
	}
}

// stampOf returns the stamp of the newest list of a name.
func (r *Record) stampOf(list string) stamp {
	return stamp{List: list, Number: r.Lists[list].Number, Written: r.Lists[list].Written, signer: r.Signer}
}

// upgrade completes a record that was read. If an earlier release wrote it, its versions follow from its lists. Only what that release
// would have deleted counts as brought.
func (r *Record) upgrade() {
	if r.Versions == nil {
		r.Versions = map[string][]*version{}
	}
	for name, all := range r.Versions {
		r.Versions[name] = slices.DeleteFunc(all, func(v *version) bool { return v == nil })
		for _, v := range r.Versions[name] {
			v.signer = r.Signer
		}
	}
	if len(r.Versions) > 0 {
		return
	}
	for _, list := range slices.Sorted(maps.Keys(r.Lists)) {
		for name, d := range r.Lists[list].Images {
			if !d.IsZero() {
				r.add(name, d, r.stampOf(list)).Listed = true
			}
		}
	}
	for name, d := range r.Brought {
		v := r.add(name, d, stamp{})
		v.Brought, v.Listed = true, true
	}
}
