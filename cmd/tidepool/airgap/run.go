package airgap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// Outcome is how the import of an image ended.
type Outcome struct {
	bundle.Result
	// Damaged means that the archive's source lacked a platform, so that Err is set although the rest is at the site.
	Damaged  bool
	HasName  bool            // the site has the image under its name
	IsNew    bool            // it did not have it under that name before
	Replaced content.Digest  // what its tag pointed to before; zero: it has not moved
	Dropped  []string        // platforms that the tag had before, and that the new image comes without
	Bring    []bundle.Object // what the next bundle must have to complete it
	AsOf     int64           // the number of its newest list, or the date of its newest bundle, as 20261231235959
}

// try is the import of an offer.
type try struct {
	*offer
	contest    *contest // nil: only its layers are wanted
	as         string   // the offer's name, or its digest if it may not get the tag
	isHeldBack bool     // because the tag would lose a platform
	dropped    []string

	images  []bundle.Image // what is pushed: the sources that add something
	results []bundle.Result
}

// round has the images that are pushed together. If one fails, the next round tries an older offer for its name.
type round struct {
	tries  []*try
	images map[*input][]bundle.Image
}

func (x *Import) nextRound(ctx context.Context, contests []*contest) (round, error) {
	r := round{images: map[*input][]bundle.Image{}}
	for _, c := range contests {
		tries, err := x.choose(ctx, c)
		if err != nil {
			return r, err
		}
		r.tries = append(r.tries, tries...)
	}
	signatures, err := x.chooseSignatures(ctx, r.tries)
	if err != nil {
		return r, err
	}
	for _, t := range r.tries {
		for _, s := range t.sources {
			i := x.manifests.withoutTags(s.image, func(tag bundle.Tag) bool { return signatures[refOf(t.name).Tagged(tag.Name).String()] != tag.Digest })
			i.Name = t.as
			if !slices.ContainsFunc(t.images, func(other bundle.Image) bool { return covers(other, i) }) {
				t.images, r.images[s.input] = append(t.images, i), append(r.images[s.input], i)
			}
		}
	}
	return r, nil
}

// covers reports whether a has all manifests of b.
func covers(a, b bundle.Image) bool {
	return !slices.ContainsFunc(b.Manifests, func(m bundle.Object) bool { return !hasObject(a.Manifests, m.Digest) })
}

// selection is an archive of which only some images are imported. Those of other archives may need its blobs and deltas.
type selection struct {
	bundle.Archive
	images []bundle.Image
}

// Held implements bundle.Archive.
func (s selection) Held() []bundle.Image { return s.images }

// Delta returns the delta that a bundle has in place of a layer.
func (s selection) Delta(layer content.Digest) (bundle.Delta, bool) {
	if b, ok := s.Archive.(*bundle.Bundle); ok {
		return b.Delta(layer)
	}
	return bundle.Delta{}, false
}

// Select returns the archives with only the images that Plan has chosen. One that Read was not given stays as it is.
func (x *Import) Select(archives []bundle.Archive) []bundle.Archive {
	chosen := slices.Clone(archives)
	for n, a := range archives {
		if n < len(x.inputs) && x.inputs[n].archive == a {
			chosen[n] = selection{a, x.round.images[x.inputs[n]]}
		}
	}
	return chosen
}

// Current returns what the site had under a name of the archives; zero: nothing.
func (x *Import) Current(name string) content.Digest { return x.current[name] }

// Begin records what the import will bring. So a crash loses nothing, and what was pushed at the site is never taken for it.
func (x *Import) Begin(ctx context.Context) error {
	return x.update(ctx, func(r *Record) {
		x.merge(r)
		x.recordTries(r)
		for _, in := range x.inputs {
			if in.isList() && in.stamp.signer == r.Signer && r.stampOf(in.stamp.List).compare(in.stamp) == 0 {
				l := r.Lists[in.stamp.List]
				l.Lacks = x.awaited(l)
				r.Lists[in.stamp.List] = l
			}
		}
		r.forgetOldVersions(x.current)
	})
}

// awaited returns the names of a list that the next round has to bring.
func (x *Import) awaited(l List) []string {
	names := []string{}
	for _, t := range x.round.tries {
		if t.contest != nil && l.Images[t.name] == t.digest && t.contest.current != t.digest {
			names = append(names, t.name)
		}
	}
	return names
}

// recordTries records the images of the next round as brought by the signer, unless the site has them already from somebody else.
func (x *Import) recordTries(r *Record) {
	brought := map[string]bool{} // by digest name
	for name, versions := range r.Versions {
		for _, v := range versions {
			brought[digestName(name, v.Digest)] = brought[digestName(name, v.Digest)] || v.Brought
		}
	}
	for _, t := range x.round.tries {
		if !slices.ContainsFunc(t.sources, func(s source) bool { return s.bundle != nil && s.stamp.signer == r.Signer }) {
			continue
		}
		offered := r.add(t.name, t.digest, stamp{})
		offered.Listed = offered.Listed || r.names(t.name)
		v := r.add(t.as, t.digest, offered.stamp)
		isNew := x.current[t.as] != t.digest
		v.Listed, v.Brought = v.Listed || offered.Listed, v.Brought || isNew || brought[t.as]
		if v.Brought {
			v.Unfinished = x.ownManifests(t)
		}
	}
}

// ownManifests returns an image's digest and those of its platforms. Signatures are deleted with these.
func (x *Import) ownManifests(t *try) []content.Digest {
	all := []content.Digest{t.digest}
	index, _ := x.manifests.read(t.digest)
	for _, entry := range index.Manifests {
		if slices.ContainsFunc(t.images, func(i bundle.Image) bool { return hasObject(i.Manifests, entry.Digest) }) {
			all = append(all, entry.Digest)
		}
	}
	return all
}

// Push pushes the images of archives, and reports the result of each.
type Push func(archives []bundle.Archive, report func(bundle.Result))

// Run imports the chosen images, and records the results. If an image fails, an older one of the archives may get its tag.
func (x *Import) Run(ctx context.Context, push Push, report func(Outcome)) (recordError error) {
	for {
		var open []*contest
		var results []bundle.Result
		x.runRound(push, func(t *try) {
			o := x.outcomeOf(t)
			results = append(results, t.results...)
			report(o)
			switch {
			case t.contest == nil || t.isHeldBack:
			case o.HasName || t.digest == t.contest.current:
				for _, older := range t.contest.offers {
					x.skip(older, t.digest)
				}
			case len(t.contest.offers) > 0:
				open = append(open, t.contest)
			}
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		recordError = cmp.Or(recordError, x.End(ctx, results))
		if len(open) == 0 {
			return recordError
		}
		next, err := x.nextRound(ctx, open)
		if err != nil {
			return err
		}
		x.round = next
		recordError = cmp.Or(recordError, x.update(ctx, x.recordTries))
	}
}

// runRound pushes the images of the round, and calls done for each try when all of its images have a result.
func (x *Import) runRound(push Push, done func(*try)) {
	byName := map[string][]*try{}
	for _, t := range x.round.tries {
		byName[t.as] = append(byName[t.as], t)
	}
	push(x.Select(x.manifests.archives), func(r bundle.Result) {
		isPushed := func(i bundle.Image) bool { return i.Digest == r.Digest && covers(i, r.Image) && covers(r.Image, i) }
		for _, t := range byName[r.Name] {
			if len(t.results) == len(t.images) || !slices.ContainsFunc(t.images, isPushed) {
				continue
			}
			t.results = append(t.results, r)
			r.Sent, r.Saved = 0, 0 // several tries may share an image
			if len(t.results) == len(t.images) {
				done(t)
			}
		}
	})
}

func (x *Import) outcomeOf(t *try) Outcome {
	o := Outcome{Result: t.results[0], AsOf: cmp.Or(t.stamp.Number, t.stamp.Written)}
	var sent, saved int64
	isThere := false
	for _, r := range t.results {
		sent, saved, isThere = sent+r.Sent, saved+r.Saved, isThere || r.Err == nil
		if o.Err == nil && r.Err != nil {
			o.Result = r
		}
	}
	o.Sent, o.Saved, o.HasName = sent, saved, isThere && t.as == t.name
	if t.contest != nil {
		o.Name = t.name
		o.IsNew = o.HasName && t.contest.current != t.digest
	}
	if o.IsNew {
		o.Replaced, o.Dropped = t.contest.current, t.dropped
	}
	if o.Incomplete {
		o.Bring = x.blobsToBring(o.Result)
	}
	if t.contest != nil {
		x.addDamage(t, &o)
	}
	return o
}

// blobsToBring returns the blobs of a failed image that the site does not have permanently. What this import has sent belongs to no
// manifest, so the registry deletes it long before the next visit.
func (x *Import) blobsToBring(r bundle.Result) []bundle.Object {
	return slices.DeleteFunc(slices.Clone(r.Blobs), func(blob bundle.Object) bool {
		return blob.From == "" && !hasObject(r.Lacks, blob.Digest) && !slices.ContainsFunc(x.inputs, func(in *input) bool {
			_, hasDelta := selection{Archive: in.archive}.Delta(blob.Digest)
			return hasDelta || in.archive.Object(blob.Digest) != nil
		})
	})
}

// addDamage makes an outcome a failure if the archives' sources lacked a platform of the image.
func (x *Import) addDamage(t *try, o *Outcome) {
	if len(t.damaged) == 0 || o.Recalled {
		return
	}
	var missing []bundle.Object
	for _, s := range t.sources {
		for _, text := range s.image.Missing {
			text, _, _ = strings.Cut(text, " ")
			if d, err := content.ParseDigest(text); err == nil && !hasObject(missing, d) {
				missing = append(missing, bundle.Object{Digest: d})
			}
		}
	}
	// With the image's own digest, export --want brings all of it: nothing says which blobs a missing manifest has.
	o.Bring = slices.Concat([]bundle.Object{{Digest: t.digest}}, missing, t.sources[0].image.Blobs)
	if o.Err != nil {
		return
	}
	o.Damaged, o.Incomplete, o.Lacks = true, true, missing
	o.Err = fmt.Errorf("%s is missing, because the archive's source did not have all of it", strings.Join(t.damaged, ", "))
	if t.isHeldBack && t.as != t.name {
		o.Err = fmt.Errorf("%w, so the tag does not move to it; if nothing here needs that platform: tidepool tag %s %s", o.Err, t.as, refOf(t.name).Tag)
	}
}

// End records the results of a round.
func (x *Import) End(ctx context.Context, results []bundle.Result) error {
	byImage := map[string]bundle.Result{}
	for _, r := range results {
		if known, ok := byImage[r.NameAndDigest()]; !ok || known.Err != nil {
			byImage[r.NameAndDigest()] = r
		}
	}
	return x.update(ctx, func(r *Record) {
		for _, t := range x.round.tries {
			if result, ok := byImage[bundle.Image{Name: t.as, Digest: t.digest}.NameAndDigest()]; ok {
				x.recordResult(r, t, result)
			}
		}
	})
}

func (x *Import) recordResult(r *Record, t *try, result bundle.Result) {
	if t.isUndated() && r.Signer == "" && (result.Incomplete || len(t.damaged) > 0) {
		r.add(t.name, t.digest, stamp{}).Brought = true // so that a bundle of export --want may complete it
	}
	if v := r.find(t.as, t.digest); v != nil && result.Err == nil {
		v.Unfinished = nil
		if v.Brought && v.Listed {
			r.Brought[t.as] = t.digest
		}
	}
	if result.Err != nil && !result.Recalled { // the list waits for all others
		return
	}
	for name, l := range r.Lists {
		if l.Images[t.name] == t.digest {
			l.Lacks = without(l.Lacks, []string{t.name})
			r.Lists[name] = l
		}
	}
}
