package airgap

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// Skipped is an image or a signature of an archive that is not imported.
type Skipped struct {
	Image  string `json:"image"`
	Digest string `json:"digest"`
	Why    string `json:"why"`

	Misdated bool `json:"misdated,omitempty"` // what supersedes it is dated in the future
	Conflict bool `json:"-"`                  // nothing says that the other image is newer
}

// source is an image in one archive.
type source struct {
	*input
	image bundle.Image
}

// offer is an image that archives have under a name.
type offer struct {
	name    string
	digest  content.Digest
	sources []source // the newest first
	stamp   stamp    // the newest that any bundle has had for it, now or earlier

	platforms []string // that the archives have
	damaged   []string // platforms that they should have too
}

// isUndated reports whether another tool's archive has the offer. Nothing says how old that is, so whoever imports it decides.
func (o *offer) isUndated() bool {
	return slices.ContainsFunc(o.sources, func(s source) bool { return s.bundle == nil })
}

// contest has the offers for one name.
type contest struct {
	name    string
	current content.Digest // at the site; zero: nothing
	offers  []*offer       // that were neither tried nor skipped yet, the newest first
}

// Plan decides which images to import. It writes nothing.
func (x *Import) Plan(ctx context.Context) (err error) {
	for _, signer := range x.signers() {
		x.merge(x.records[signer])
	}
	offers := x.collectOffers()
	names := slices.Sorted(maps.Keys(offers))
	if x.current, err = lookUp(ctx, x.At, slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !slices.ContainsFunc(offers[name], x.isWanted)
	})); err != nil {
		return err
	}
	var contests []*contest
	for _, name := range names {
		c := &contest{name: name, current: x.current[name]}
		for _, o := range offers[name] {
			if x.isWanted(o) {
				c.offers = append(c.offers, o)
			} else {
				x.Skipped = append(x.Skipped, Skipped{Image: name, Digest: o.digest.String(), Why: "superseded by a newer list, which does not have it"})
			}
		}
		contests = append(contests, c)
	}
	x.round, err = x.nextRound(ctx, contests)
	return err
}

// collectOffers returns the offers by name, the newest first.
func (x *Import) collectOffers() map[string][]*offer {
	inputs := slices.Clone(x.inputs)
	slices.Reverse(inputs) // of two archives that are equally new, the one that is named last counts
	slices.SortStableFunc(inputs, func(a, b *input) int { return cmp.Compare(b.stamp.date(), a.stamp.date()) })
	byName := map[string][]*offer{}
	for _, in := range inputs {
		for _, i := range in.archive.Held() {
			n := slices.IndexFunc(byName[i.Name], func(o *offer) bool { return o.digest == i.Digest })
			if n < 0 {
				v := x.versionOf(i.Name, i.Digest)
				n, byName[i.Name] = len(byName[i.Name]), append(byName[i.Name], &offer{name: i.Name, digest: i.Digest, stamp: v.stamp})
			}
			o := byName[i.Name][n]
			o.sources = append(o.sources, source{in, i})
			o.platforms = union(o.platforms, x.manifests.platforms(i))
			o.damaged = without(union(o.damaged, x.manifests.damagedPlatforms(in, i)), o.platforms)
		}
	}
	for _, offers := range byName {
		slices.SortStableFunc(offers, func(a, b *offer) int {
			switch {
			case a.isUndated() && b.isUndated():
				return 0
			case a.isUndated():
				return -1
			case b.isUndated():
				return 1
			}
			return b.stamp.compare(a.stamp)
		})
	}
	return byName
}

// isWanted reports whether the site should have an offer's name. An old bundle does not bring back what has left its list.
func (x *Import) isWanted(o *offer) bool {
	return x.isNamed(o.name) || slices.ContainsFunc(o.sources, func(s source) bool {
		if s.isRepair() {
			v := x.versionOf(o.name, o.digest)
			return v.Brought && !v.Listed || x.records[s.stamp.signer].isNewerThanLists(&v)
		}
		return !x.isLate(s.input) || x.mayCompleteList(s)
	})
}

// mayCompleteList reports whether a late bundle may have layers that the newest list has left out, and for which it still waits.
func (x *Import) mayCompleteList(s source) bool {
	isNewest := func(in *input) bool { return in.stamp.isOfSameList(s.stamp) && !x.isLate(in) }
	return x.isLate(s.input) && len(x.records[s.stamp.signer].Lists[s.stamp.List].Lacks) > 0 && !slices.ContainsFunc(x.inputs, isNewest)
}

// choose takes the next offer of a contest that should get the name, and those before it that should not.
func (x *Import) choose(ctx context.Context, c *contest) (tries []*try, err error) {
	var served []string
	if slices.ContainsFunc(c.offers, func(o *offer) bool { return o.digest != c.current || len(o.damaged) > 0 }) {
		if served, err = x.servedPlatforms(ctx, c.name, c.current); err != nil {
			return nil, err
		}
	}
	// An image with a damaged platform has a tag only until a bundle brings one that has that platform.
	var available []string
	for _, o := range c.offers {
		if len(o.damaged) == 0 {
			available = union(available, o.platforms)
		}
	}
	current := x.versionOf(c.name, c.current)
	isProvisional := overlap(without(current.Damaged, served), available)
	for len(c.offers) > 0 {
		o := c.offers[0]
		c.offers = c.offers[1:]
		t := &try{contest: c, offer: o, as: c.name}
		if o.digest == c.current {
			o.damaged = without(o.damaged, served)
		}
		switch {
		case o.digest != c.current && !x.supersedes(o, c.current, current.stamp) && !(isProvisional && len(o.damaged) == 0):
			tries = append(tries, x.skip(o, c.current)...)
		case overlap(o.damaged, union(served, available)):
			t.as, t.isHeldBack = digestName(c.name, o.digest), true
			tries = append(tries, t)
		default:
			if o.digest != c.current && !c.current.IsZero() {
				t.dropped = x.droppedPlatforms(ctx, o, refOf(c.name).At(c.current), served)
			}
			return append(tries, t), nil
		}
	}
	return tries, nil
}

// supersedes reports whether an offer is at least as new as what the site has under its name.
func (x *Import) supersedes(o *offer, current content.Digest, at stamp) bool {
	switch {
	case current.IsZero() || o.isUndated() || x.AsNewest:
		return true
	case !at.isKnown(): // it was pushed here, or imported by an earlier release
		return !x.isOutdated(o.stamp)
	}
	return o.stamp.compare(at) >= 0
}

// skip records that another image keeps the name of an offer. If the newest list may need its layers, it is imported by its digest.
func (x *Import) skip(o *offer, winner content.Digest) []*try {
	v := x.versionOf(o.name, winner)
	s := Skipped{Image: o.name, Digest: o.digest.String(), Why: "superseded by the newer " + winner.String(),
		Misdated: v.winsByWrongClock(o.stamp, x.Now), Conflict: o.isUndated()}
	if s.Conflict {
		s.Why = "another archive has " + winner.String() + " under this name"
	}
	x.Skipped = append(x.Skipped, s)
	hasLayers := func(s source) bool {
		return x.mayCompleteList(s) && slices.ContainsFunc(s.image.Blobs, func(b bundle.Object) bool { return s.archive.Object(b.Digest) != nil })
	}
	if !slices.ContainsFunc(o.sources, hasLayers) {
		return nil
	}
	return []*try{{offer: o, as: digestName(o.name, o.digest)}}
}

// chooseSignatures returns the digest that each signature tag of the tries should have.
func (x *Import) chooseSignatures(ctx context.Context, tries []*try) (map[string]content.Digest, error) {
	offered := map[string][]content.Digest{}
	for _, t := range tries {
		for _, s := range t.sources {
			for _, tag := range s.image.Tags {
				if name := refOf(t.name).Tagged(tag.Name).String(); !slices.Contains(offered[name], tag.Digest) {
					offered[name] = append(offered[name], tag.Digest)
				}
			}
		}
	}
	names := slices.Sorted(maps.Keys(offered))
	chosen, err := lookUp(ctx, x.At, names)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		x.current[name] = chosen[name]
		best, ok := x.manifests.read(chosen[name])
		if !ok && !chosen[name].IsZero() {
			if best, err = x.manifestAt(ctx, refOf(name).At(chosen[name])); err != nil {
				return nil, err
			}
		}
		for _, d := range offered[name] {
			if m, _ := x.manifests.read(d); chosen[name].IsZero() || x.isBetterSignature(name, d, m, chosen[name], best) {
				chosen[name], best = d, m
			}
		}
	}
	return chosen, nil
}

// isBetterSignature compares two manifests of a signature tag. cosign adds a layer for each signature, so one that has all layers of the
// other wins whatever the clocks say.
func (x *Import) isBetterSignature(name string, d content.Digest, m content.Manifest, other content.Digest, otherManifest content.Manifest) bool {
	// Signatures by different keys have the same payload, and differ in their annotations.
	signatures := func(m content.Manifest) (all []string) {
		for _, layer := range m.Layers {
			all = append(all, layer.DigestText+layer.Annotations["dev.cosignproject.cosign/signature"])
		}
		return all
	}
	own, others := signatures(m), signatures(otherManifest)
	if adds, loses := len(without(own, others)) > 0, len(without(others, own)) > 0; adds != loses && len(own) > 0 {
		return adds
	}
	offered := x.versionOf(name, d)
	current := x.versionOf(name, other)
	return !offered.isKnown() || x.supersedes(&offer{stamp: offered.stamp}, other, current.stamp)
}
