package resolver

import (
	"cmp"
	"errors"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

var _ content.Evidence = (*Resolver)(nil)

// Contradicts implements content.Evidence. A layer that is shared with another repository counts too: it is stored, and only the
// permission for this one is asked for. So does a part of an image in use, which a member with a new disk has never seen itself.
func (r *Resolver) Contradicts(ref Ref, refusal error) bool {
	if r.takesBack(ref, refusal) {
		return true
	}
	isAllowedDigest := !ref.Mutable() && r.refusalOf(ref.Repository()).Kind != denied
	return isAllowedDigest && (r.store.ServesIfDown(ref) || r.inUse.HasPart(ref))
}

// takesBack reports whether a refusal is about something that the registry has served under this name. One that was already believed is
// no news.
func (r *Resolver) takesBack(ref Ref, refusal error) bool {
	known := Answer{}
	if ref.Mutable() {
		known = r.store.Known(Request{Ref: ref})
	}
	switch {
	case r.isPushed(Request{Ref: ref}): // the registry never had it
		return false
	case errors.Is(refusal, content.ErrDenied): // it would end all permissions for the repository
		return (known.exists() || r.isInUse(ref.Repository()) || r.store.HasServed(ref)) && r.refusalOf(ref.Repository()).Kind != denied
	case !ref.Mutable():
		return r.wasInRepository(ref)
	case ref.Kind == content.KindReferrers: // a registry without that API answers 404 every time
		return known.Doc != nil && len(known.Doc.Fields().Manifests) > 0
	}
	return (known.exists() || r.isInUse(ref)) && (ref.Tag == "" || r.refusalOf(ref).Kind != deleted)
}

// isInUse reports whether any member has served a tag or a repository to a node.
func (r *Resolver) isInUse(ref Ref) bool {
	return ref.Kind == content.KindManifest && r.inUse.HasServed(ref)
}

const (
	maxControls = 3

	// maxSearched limits the search for controls. Past cheapSearch manifests, its result is reused for controlsFor.
	maxSearched, cheapSearch = 50_000, 1000
	controlsFor              = time.Minute
)

// witness is the manifest of a repository that its registry has confirmed last.
type witness struct {
	ref Ref
	at  time.Time

	oldest Ref // confirmed longest ago, and so most likely of another image; zero: not known
}

type witnesses struct {
	all   []witness // the latest first
	until time.Time
}

// Controls implements content.Evidence. It prefers repositories of different namespaces, because a vendor may withdraw a whole one.
func (r *Resolver) Controls(ref Ref) []Ref {
	if content.IsHuggingFace(ref.Registry) { // it serves no manifest by digest
		return nil
	}
	var diverse, similar, own []Ref
	seen := map[string]bool{path.Dir(ref.Repo): true}
	for _, w := range r.witnessesOf(ref.Registry) {
		switch namespace := path.Dir(w.ref.Repo); {
		case w.ref.Repo == ref.Repo:
			own = slices.Compact([]Ref{w.ref, cmp.Or(w.oldest, w.ref)})
		case !seen[namespace] && len(diverse) < maxControls:
			diverse, seen[namespace] = append(diverse, w.ref), true
		case len(similar) < maxControls:
			similar = append(similar, w.ref)
		}
	}
	others := append(diverse, similar...)
	return append(others[:min(len(others), maxControls)], own...)
}

func (r *Resolver) witnessesOf(registry string) []witness {
	if last, ok := r.witnesses.Get(registry); ok && time.Now().Before(last.until) {
		return last.all
	}
	byRepo, searched := map[string]witness{}, 0
	oldest := map[string]time.Time{}
	r.store.EachConfirmed(registry, func(manifest Request, at time.Time) bool {
		ref := manifest.Ref
		if manifest.Caller == "" {
			w, isKnown := byRepo[ref.Repo]
			if at.After(w.at) {
				w.ref = ref
				w.at = at
			}
			if !isKnown || !at.After(oldest[ref.Repo]) {
				w.oldest = ref
				oldest[ref.Repo] = at
			}
			byRepo[ref.Repo] = w
		}
		searched++
		return searched < maxSearched
	})
	if len(byRepo) <= maxControls { // this member may own few repositories
		for _, x := range r.inUse.ClusterRecords() {
			if v := x.Newest(); x.Registry == registry && v.Named.After(byRepo[x.Repo].at) {
				byRepo[x.Repo] = witness{x.Ref().At(v.Digest), v.Named, byRepo[x.Repo].oldest}
			}
			searched++
		}
	}
	all := slices.DeleteFunc(slices.Collect(maps.Values(byRepo)), func(w witness) bool { return r.refusalOf(w.ref.Repository()).Kind == denied })
	content.SortBy(all, func(a, b witness) int { return cmp.Or(b.at.Compare(a.at), cmp.Compare(a.ref.Repo, b.ref.Repo)) })
	if searched > cheapSearch {
		r.witnesses.Add(registry, witnesses{all, time.Now().Add(controlsFor)})
	}
	return all
}
