package tags

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/inuse"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
)

// Evidence tells the source what a registry has served before, so that it can tell an outage from a real denial.
type Evidence struct {
	permissions *permission.Permissions
	inUse       *inuse.Tracker
	witnesses   simplelru.LRUCache[string, witnesses] // by registry
}

var _ content.Evidence = (*Evidence)(nil)

// maxRegistries is more than any site uses.
const maxRegistries = 256

// NewEvidence returns the evidence of one cache.
func NewEvidence(p *permission.Permissions, inUse *inuse.Tracker) *Evidence {
	return &Evidence{permissions: p, inUse: inUse, witnesses: bounded.NewLRU[string, witnesses](maxRegistries)}
}

// Contradicts implements content.Evidence. A layer that is shared with another repository counts too: it is stored, and only the
// permission for this one is asked for. So does a part of an image in use, which a member with a new disk has never seen itself.
func (e *Evidence) Contradicts(ref Ref, refusal error) bool {
	if e.permissions.MayHaveLostAccess(ref, time.Time{}) && len(e.Controls(ref)) == 0 {
		return false // nothing shows that the registry serves anything without the credentials that were removed
	}
	if e.permissions.Refusals.TakesBack(ref, refusal) {
		return true
	}
	isAllowedDigest := !ref.Mutable() && !e.permissions.Refusals.IsDenied(ref)
	return isAllowedDigest && (e.permissions.ServesIfDown(Request{Ref: ref}) || e.inUse.HasPart(ref))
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
func (e *Evidence) Controls(ref Ref) []Ref {
	if content.IsHuggingFace(ref.Registry) { // it serves no manifest by digest
		return nil
	}
	var diverse, similar, own []Ref
	seen := map[string]bool{path.Dir(ref.Repo): true}
	for _, w := range e.witnessesOf(ref.Registry) {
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

func (e *Evidence) witnessesOf(registry string) []witness {
	if last, ok := e.witnesses.Get(registry); ok && time.Now().Before(last.until) {
		return last.all
	}
	byRepo, searched := map[string]witness{}, 0
	oldest := map[string]time.Time{}
	e.permissions.Access.EachManifest(Ref{Registry: registry}, func(c permission.Confirmation) bool {
		ref := c.Ref
		at := c.At
		if c.Caller == "" {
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
		for _, x := range e.inUse.ClusterRecords() {
			v := x.Newest()
			image := x.Ref().At(v.Digest)
			if x.Registry == registry && v.Named.After(byRepo[x.Repo].at) && !e.permissions.IsLocal(image) {
				byRepo[x.Repo] = witness{image, v.Named, byRepo[x.Repo].oldest}
			}
			searched++
		}
	}
	all := slices.DeleteFunc(slices.Collect(maps.Values(byRepo)), func(w witness) bool {
		return e.permissions.Refusals.IsDenied(w.ref) || e.permissions.MayHaveLostAccess(w.ref, w.at)
	})
	slices.SortStableFunc(all, func(a, b witness) int { return cmp.Or(b.at.Compare(a.at), cmp.Compare(a.ref.Repo, b.ref.Repo)) })
	if searched > cheapSearch {
		e.witnesses.Add(registry, witnesses{all, time.Now().Add(controlsFor)})
	}
	return all
}
