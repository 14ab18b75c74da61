package airgap

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// Options say how archives are imported.
type Options struct {
	Now time.Time
	// AsNewest makes the bundles newer than all that the site has seen.
	AsNewest bool
	// RecordAll also records bundles whose signer has no list at the site. A registry of another make is spared the artifact.
	RecordAll bool
}

// Import is one import of some archives: Read, Plan, Begin, Run and End, in this order.
type Import struct {
	At     Registry // has the images of the archives, and those of Registries
	DryRun bool     // nothing is written

	Options
	Skipped []Skipped // grows until Run returns

	inputs    []*input
	records   map[string]*Record // by signer, with what the archives add
	stored    map[string]bool    // the signers whose records this import writes
	readError error              // why the site's records are not known, if the archives can do without them

	manifests manifestReader
	current   map[string]content.Digest // what the site had under the archives' names
	round     round                     // the next one
}

// input is one archive.
type input struct {
	archive bundle.Archive
	bundle  *bundle.Bundle // nil: another tool wrote it
	stamp   stamp
}

func (in *input) isList() bool { return in.stamp.List != "" }

// isRepair reports whether the bundle only completes images that an earlier one has named. Its tags are as old as that one.
func (in *input) isRepair() bool { return in.bundle != nil && in.bundle.Completes != 0 }

// Read returns the import of archives, with the site's records.
func Read(ctx context.Context, from content.Source, archives []bundle.Archive, o Options) (*Import, error) {
	x := &Import{Options: o, records: map[string]*Record{}, stored: map[string]bool{}, manifests: newManifestReader(archives)}
	for _, a := range archives {
		in := &input{archive: a}
		if b, ok := a.(*bundle.Bundle); ok {
			in.bundle, in.stamp = b, stampOfBundle(b)
		}
		x.inputs = append(x.inputs, in)
	}
	if o.RecordAll || slices.ContainsFunc(x.inputs, func(in *input) bool { return in.stamp.signer != "" }) {
		switch records, err := readRecords(ctx, from); {
		case err == nil:
			x.records = records
		case x.HasLists():
			return nil, err
		default:
			x.readError = err // some registries answer such requests with an error
		}
	}
	for _, in := range x.inputs {
		signer := in.stamp.signer
		if x.readError == nil && (in.isList() || o.RecordAll || x.records[signer] != nil) {
			x.stored[signer] = true
		}
	}
	for _, in := range x.inputs {
		x.records[in.stamp.signer] = cmp.Or(x.records[in.stamp.signer], newRecord(in.stamp.signer))
		x.adjustStamp(in)
	}
	return x, nil
}

// HasLists reports whether one of the archives is a signed list.
func (x *Import) HasLists() bool { return slices.ContainsFunc(x.inputs, (*input).isList) }

// adjustStamp applies AsNewest. A list that has got a higher number in this way keeps it when it is imported again.
func (x *Import) adjustStamp(in *input) {
	r := x.records[in.stamp.signer]
	if x.isLate(in) {
		switch newest := r.Lists[in.stamp.List]; {
		case newest.Written == in.stamp.Written && maps.Equal(newest.Images, listOf(in).Images):
			in.stamp.Number = newest.Number
		case x.AsNewest:
			in.stamp.Number = newest.Number + 1
		}
	}
	if !x.AsNewest {
		return
	}
	if in.isRepair() {
		in.stamp.Number = 0
	}
	for _, i := range in.archive.Held() {
		for _, other := range x.records {
			for _, v := range other.Versions[i.Name] {
				if !v.isOfSameList(in.stamp) {
					in.stamp.Written = max(in.stamp.Written, v.date()+1)
				}
			}
		}
	}
}

// isLate reports whether the site has a newer list of the same name and signer, or gets one now.
func (x *Import) isLate(in *input) bool { return x.isOutdated(in.stamp) }

func (x *Import) isOutdated(s stamp) bool {
	return s.List != "" && x.records[s.signer].stampOf(s.List).compare(s) > 0
}

func listOf(in *input) List {
	l := List{Number: in.stamp.Number, Written: in.stamp.Written, Images: map[string]content.Digest{}, Lacks: []string{}}
	for _, i := range in.bundle.Images {
		l.Images[i.Name] = i.Digest
	}
	for _, name := range in.bundle.Site.Absent {
		if item, err := imagename.Parse(name); err == nil && !item.One() {
			l.Ranges = append(l.Ranges, name)
		} else {
			l.Images[name] = content.Digest{}
		}
	}
	return l
}

// Registries returns the registries of all images that the site's records name.
func (x *Import) Registries() []string {
	found := map[string]bool{}
	for _, r := range x.records {
		for name := range r.Versions {
			registry, _, _ := strings.Cut(name, "/")
			found[registry] = true
		}
		for _, l := range r.Lists {
			for name := range l.Images {
				registry, _, _ := strings.Cut(name, "/")
				found[registry] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// ListState compares the list of a bundle with the newest one of its name and signer.
type ListState struct {
	Number   int64 // under which the site takes it
	Newest   int64 // 0: the bundle is no signed list
	Late     bool
	Misdated bool // it is late only because the other list is dated in the future
}

// StateOf returns the state of the list of one of the archives.
func (x *Import) StateOf(b *bundle.Bundle) (s ListState) {
	for _, in := range x.inputs {
		if in.bundle != b || !in.isList() {
			continue
		}
		newest := x.records[b.Signer].stampOf(in.stamp.List)
		for _, other := range x.inputs {
			if other.stamp.isOfSameList(newest) && other.stamp.compare(newest) > 0 {
				newest = other.stamp
			}
		}
		s = ListState{in.stamp.Number, newest.Number, newest.compare(in.stamp) > 0, newest.winsByWrongClock(in.stamp, x.Now)}
	}
	return s
}

// merge adds to a record what its signer's bundles say. Doing so twice, or in another order, gives the same record.
func (x *Import) merge(r *Record) {
	inputs := slices.DeleteFunc(slices.Clone(x.inputs), func(in *input) bool { return in.bundle == nil || in.stamp.signer != r.Signer })
	for _, in := range inputs {
		if in.isList() && in.stamp.compare(r.stampOf(in.stamp.List)) >= 0 {
			r.Lists[in.stamp.List] = listOf(in)
		}
	}
	for _, in := range inputs {
		for _, i := range in.bundle.Images {
			for _, t := range i.Tags {
				r.add(refOf(i.Name).Tagged(t.Name).String(), t.Digest, in.stamp)
			}
			v := r.add(i.Name, i.Digest, in.stamp)
			v.Listed = v.Listed || in.isList() || r.names(i.Name)
			v.Damaged = union(v.Damaged, x.manifests.damagedPlatforms(in, i))
		}
	}
	for _, in := range inputs {
		if in.isList() {
			r.markListed(listOf(in), in.stamp)
		}
	}
}

// markListed records that a list has taken over the names that earlier bundles have brought.
func (r *Record) markListed(l List, at stamp) {
	one := Record{Lists: map[string]List{"": l}}
	for name, versions := range r.Versions {
		for _, v := range versions {
			v.Listed = v.Listed || v.compare(at) <= 0 && one.names(name)
		}
	}
}

// update changes the records of the archives' signers, in the registry too unless this is a dry run.
func (x *Import) update(ctx context.Context, do func(*Record)) (err error) {
	for _, signer := range x.signers() {
		if x.stored[signer] && !x.DryRun {
			r, failure := change(ctx, x.At, signer, do)
			if failure == nil {
				x.records[signer] = r
				continue
			}
			x.stored[signer] = false
			if slices.ContainsFunc(x.inputs, func(in *input) bool { return in.isList() && in.stamp.signer == signer }) {
				err = cmp.Or(err, failure) // other bundles are imported even by a client that may push nothing else
			}
		}
		do(x.records[signer])
	}
	return err
}

func (x *Import) signers() (all []string) {
	for _, in := range x.inputs {
		all = append(all, in.stamp.signer)
	}
	return union(all, nil)
}

// isNamed reports whether a list of any signer has a name.
func (x *Import) isNamed(name string) bool {
	for _, r := range x.records {
		if r.names(name) {
			return true
		}
	}
	return false
}

// versionOf returns what all records together say of an image under a name.
func (x *Import) versionOf(name string, d content.Digest) (all version) {
	for _, signer := range slices.Sorted(maps.Keys(x.records)) {
		if v := x.records[signer].find(name, d); v != nil {
			all.renew(v.stamp)
			all.Brought, all.Listed, all.Damaged = all.Brought || v.Brought, all.Listed || v.Listed, union(all.Damaged, v.Damaged)
		}
	}
	return all
}

// union returns the elements of both lists, sorted and each once.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// without returns the elements of a that b lacks.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

func overlap(a, b []string) bool { return len(without(a, b)) < len(a) }
