package airgap

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// Unlisted is what the signers of the newest lists among the archives have brought, and no list of any signer names.
type Unlisted struct {
	Gone      []bundle.Image // a list once had them
	Leftovers []bundle.Image // manifests of interrupted imports, by their digests, each index before its platforms
	Extra     []bundle.Image // no list has had them, so only an operator deletes them

	absent  []string // names of which the site has nothing
	cleared []string // unfinished images of which at most platforms are left, by their digests
}

// WithoutLeftovers returns what is left to do if the leftovers cannot be deleted now.
func (u Unlisted) WithoutLeftovers() Unlisted {
	u.Leftovers, u.cleared = nil, nil
	return u
}

// MayRemove reports whether the import may delete anything: an old list deletes nothing.
func (x *Import) MayRemove() bool {
	return x.readError == nil && (!x.HasLists() || len(x.listSigners()) > 0)
}

// listSigners returns the signers of the archives that are the newest of their lists.
func (x *Import) listSigners() (signers []string) {
	for _, in := range x.inputs {
		if in.isList() && !x.isLate(in) {
			signers = append(signers, in.stamp.signer)
		}
	}
	return union(signers, nil)
}

// Refresh reads the records again. Other imports may have brought lists since this one began.
func (x *Import) Refresh(ctx context.Context) error {
	if !slices.Contains(slices.Collect(maps.Values(x.stored)), true) {
		return nil
	}
	now, err := readRecords(ctx, x.At)
	for signer, r := range now {
		if !x.DryRun || !x.stored[signer] { // else the record here has what the archives would change
			x.records[signer] = r
		}
	}
	return err
}

// OwnRepository has tidepool's own image, which export --self adds to a bundle. Nobody has put it on a list, so it never leaves one.
var OwnRepository = content.Ref{Registry: "docker.io", Repo: "library/tidepool"}.Repository()

// Unlisted finds what is on no list. It does not request the digests for which isRetained returns true: the site keeps those as replaced
// images, and would take a request for a pull.
func (x *Import) Unlisted(ctx context.Context, isRetained func(content.Ref) bool) (u Unlisted, err error) {
	wanted := x.WantedDigests()
	look := func(names []string) (map[string]content.Digest, error) {
		return lookUp(ctx, x.At, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return isRetained(refOf(name)) }))
	}
	for _, signer := range x.listSigners() {
		r := x.records[signer]
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Versions)), func(name string) bool { return x.isNamed(name) || wanted[refOf(name)] })
		current, err := look(names)
		if err != nil {
			return u, err
		}
		for _, name := range names {
			d, isThere := current[name]
			v := r.find(name, d)
			if d.IsZero() && refOf(name).Tag != "" { // the site does not say which image a recalled tag has
				v = r.newestBrought(name)
			}
			switch {
			case !isThere:
				u.absent = append(u.absent, name)
			case v == nil || !v.Brought, refOf(name).Repository() == OwnRepository:
			case v.Listed && !r.isNewerThanLists(v):
				u.Gone = append(u.Gone, bundle.Image{Name: name, Digest: d})
			default:
				u.Extra = append(u.Extra, bundle.Image{Name: name, Digest: d})
			}
		}
		for name, v := range r.abandoned(wanted) {
			parts := []string{name}
			for _, d := range v.Unfinished {
				parts = append(parts, digestName(name, d))
			}
			found, err := look(parts)
			if err != nil {
				return u, err
			}
			if image := refOf(name).At(v.Digest); found[name] != v.Digest && !isRetained(image) {
				u.addLeftovers(parts[1:], found)
			}
		}
	}
	return u, nil
}

// isNewerThanLists reports whether a bundle without a list has brought a version after all lists were written.
func (r *Record) isNewerThanLists(v *version) bool {
	for list := range r.Lists {
		if v.List != "" || v.compare(r.stampOf(list)) <= 0 {
			return false
		}
	}
	return true
}

// abandoned returns the versions whose import was never finished, and for which no list waits any more, with their names.
func (r *Record) abandoned(wanted map[content.Ref]bool) iter.Seq2[string, *version] {
	return func(yield func(string, *version) bool) {
		for _, name := range slices.Sorted(maps.Keys(r.Versions)) {
			for _, v := range r.Versions[name] {
				if len(v.Unfinished) > 0 && v.Listed && !wanted[refOf(name).At(v.Digest)] && !yield(name, v) {
					return
				}
			}
		}
	}
}

// addLeftovers adds the manifests of an unfinished image that the site has.
func (u *Unlisted) addLeftovers(manifests []string, found map[string]content.Digest) {
	for _, name := range manifests {
		if d, isThere := found[name]; !isThere {
			u.cleared = append(u.cleared, name)
		} else if !d.IsZero() {
			u.Leftovers = append(u.Leftovers, bundle.Image{Name: name, Digest: d})
		}
	}
}

// WantedDigests returns the images that any list has, by their digests.
func (x *Import) WantedDigests() map[content.Ref]bool {
	wanted := map[content.Ref]bool{}
	for _, r := range x.records {
		for _, l := range r.Lists {
			for name, d := range l.Images {
				if ref := refOf(name); ref.Tag == "" {
					wanted[ref] = true
				} else if !d.IsZero() {
					wanted[ref.At(d)] = true
				}
			}
		}
	}
	return wanted
}

// ListedManifests returns the listed images in the repositories of refs, and the manifests of their platforms, by their digests.
func (x *Import) ListedManifests(ctx context.Context, refs []content.Ref) (map[content.Ref]bool, error) {
	held, err := x.Holdings(ctx) // a list has no digest for an image that could not be exported
	if err != nil {
		return nil, err
	}
	todo := slices.Collect(maps.Keys(x.WantedDigests()))
	for _, i := range held {
		todo = append(todo, refOf(i.Name).At(i.Digest))
	}
	listed := map[content.Ref]bool{}
	for ; len(todo) > 0; todo = todo[1:] {
		image := todo[0]
		if listed[image] || !slices.ContainsFunc(refs, func(ref content.Ref) bool { return ref.Repository() == image.Repository() }) {
			continue
		}
		listed[image] = true
		_, body, err := content.ReadAll(ctx, x.At, image, content.MaxManifest)
		if err != nil && !errors.Is(err, content.ErrNotFound) {
			return nil, err
		}
		index, _ := content.ReadManifest(body)
		for _, part := range index.Manifests {
			todo = append(todo, image.At(part.Digest))
		}
	}
	return listed, nil
}

// Names reports whether a list names an image by this tag or digest.
func (x *Import) Names(image content.Ref) bool { return x.isNamed(image.String()) }

// EarlierDigests returns all images that have been offered under the names that lists still have.
func (x *Import) EarlierDigests() map[content.Ref]bool {
	earlier := map[content.Ref]bool{}
	for _, r := range x.records {
		for name, versions := range r.Versions {
			for _, v := range versions {
				earlier[refOf(name).At(v.Digest)] = earlier[refOf(name).At(v.Digest)] || v.Brought && x.isNamed(name)
			}
		}
	}
	return earlier
}

// Forget records that images were deleted, as were the leftovers of u. It also forgets the names of which the site has nothing.
func (x *Import) Forget(ctx context.Context, u Unlisted, deleted []bundle.Image) error {
	names := slices.Clone(u.absent)
	for _, i := range deleted {
		names = append(names, i.Name)
	}
	return x.update(ctx, func(r *Record) {
		for name, versions := range r.Versions {
			for _, v := range versions {
				if v.Unfinished != nil && slices.Contains(u.cleared, digestName(name, v.Digest)) {
					v.Unfinished = nil
				}
			}
		}
		for _, name := range names {
			if !r.names(name) && !slices.ContainsFunc(r.Versions[name], func(v *version) bool { return v.Unfinished != nil }) {
				delete(r.Versions, name)
				delete(r.Brought, name)
			}
		}
	})
}

// Lists calls each with the newest lists of the archives' signers.
func (x *Import) Lists(each func(signer, name string, l List)) {
	for _, signer := range x.signers() {
		for _, name := range slices.Sorted(maps.Keys(x.records[signer].Lists)) {
			each(signer, name, x.records[signer].Lists[name])
		}
	}
}

// Holdings returns what the site has under the names of these lists.
func (x *Import) Holdings(ctx context.Context) (images []bundle.Image, err error) {
	var names []string
	for _, signer := range x.signers() {
		for name := range x.records[signer].Versions {
			if x.records[signer].names(name) {
				names = append(names, name)
			}
		}
	}
	current, err := lookUp(ctx, x.At, union(names, nil))
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if !current[name].IsZero() {
			images = append(images, bundle.Image{Name: name, Digest: current[name]})
		}
	}
	return images, err
}
