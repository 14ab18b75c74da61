package bundle

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// takeOver lists exactly what distribution serves: each tag and each digest, in its own repository. Signatures are images like any other
// here, because their subjects may be in another repository or registry.
func (a *Foreign) takeOver(ctx context.Context, repos map[string]*storedRepository) error {
	blobs := maps.Clone(a.objects)
	for _, name := range slices.Sorted(maps.Keys(repos)) {
		repo, served := repos[name], newStore()
		for _, links := range []map[content.Digest]content.Digest{repo.layers, repo.revisions} { // distribution 2 finds manifests in both
			for d, blob := range links {
				if r := blobs[blob]; r != nil {
					served.objects[d], a.objects[d] = r, r
				}
			}
		}
		if err := a.takeOverRepository(ctx, name, repo, served); err != nil {
			return err
		}
	}
	if len(a.images)+len(a.LeftOut) == 0 {
		return errNoImage
	}
	return nil
}

func (a *Foreign) takeOverRepository(ctx context.Context, name string, repo *storedRepository, served *store) error {
	ref, err := parseName(name + ":latest")
	if err != nil {
		return err
	}
	var wanted []Wanted
	for _, tag := range slices.Sorted(maps.Keys(repo.tags)) {
		d := repo.tags[tag].digest
		if _, isRevision := repo.revisions[d]; isRevision || served.objects[d] != nil { // otherwise it was deleted
			wanted = append(wanted, Wanted{Name: ref.Tagged(tag), Digest: d})
		}
	}
	rest := maps.Clone(repo.revisions)
	maps.DeleteFunc(rest, func(d, _ content.Digest) bool { return served.objects[d] == nil }) // it was garbage collected
	pushed := pushTimes(repo.tags, served)
	for len(wanted)+len(rest) > 0 { // the tags, then untagged images, then the parts of those that have failed
		p, err := a.plan(ctx, Request{Source: served, Images: wanted})
		if err != nil {
			return err
		}
		for _, w := range wanted {
			delete(rest, w.Digest)
		}
		for _, i := range p.images {
			for _, m := range i.Manifests {
				delete(rest, m.Digest)
			}
			tagged, _ := i.Ref() // it is one of wanted
			i.pushed = pushed[tagged.Tag]
			i.Missing = nil // An index keeps its gaps. A platform that lacks a layer is reported under its own digest.
			a.images = append(a.images, i)
		}
		a.LeftOut = append(a.LeftOut, p.LeftOut...)
		wanted = nil
		for _, d := range outermost(rest, served) {
			wanted = append(wanted, Wanted{Name: ref.Repository().At(d), Digest: d})
		}
	}
	return nil
}

// outermost returns the manifests that none of the others lists, in a stable order.
func outermost(manifests map[content.Digest]content.Digest, s *store) []content.Digest {
	all := slices.SortedFunc(maps.Keys(manifests), func(x, y content.Digest) int { return strings.Compare(x.Hex(), y.Hex()) })
	parts := s.partsOf(slices.Values(all))
	if outer := slices.DeleteFunc(slices.Clone(all), func(d content.Digest) bool { return parts[d] }); len(outer) > 0 {
		return outer
	}
	return all // Corrupt files may list each other.
}

// copyDuration is the time within which a copy that does not preserve times writes the tags of a repository.
const copyDuration = time.Minute

// pushTimes returns the times that order the tags of a repository: those of their files or, if a copy may have reset these, the dates
// of their images.
func pushTimes(tags map[string]storedTag, s *store) map[string]time.Time {
	times := map[string]time.Time{}
	for name, t := range tags {
		times[name] = t.pushed
	}
	sorted := slices.SortedFunc(maps.Values(times), time.Time.Compare)
	if len(sorted) > 1 && sorted[len(sorted)-1].Sub(sorted[0]) <= copyDuration {
		for name, t := range tags {
			times[name] = s.created(t.digest)
		}
	}
	return times
}

// created returns the date of an image, or the latest among the platforms of an index. It is zero if that is not recorded.
func (s *store) created(d content.Digest) time.Time {
	top := s.fields(d)
	dates := []time.Time{s.ownDate(top)}
	for _, part := range top.Manifests {
		dates = append(dates, s.ownDate(s.fields(part.Digest)))
	}
	return slices.MaxFunc(dates, time.Time.Compare)
}

func (s *store) ownDate(m content.Manifest) time.Time {
	var config struct{ Created time.Time }
	if body, err := s.manifest(m.Config.Digest); err == nil && json.Unmarshal(body, &config) == nil && !config.Created.IsZero() {
		return config.Created
	}
	annotated, _ := time.Parse(time.RFC3339, m.Annotations["org.opencontainers.image.created"]) // as charts and other artifacts have it
	return annotated
}
