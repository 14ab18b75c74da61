package recalls

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
)

// extra is the content of a record's Extra, which earlier versions pass on unchanged.
type extra struct {
	// Names are those under which the digest was recalled beside the record's Image. A site that may pull any of them gets the record.
	Names []string `json:"names,omitempty"`
	// Histories are the digests that the affected tags have had, the newest first. Any member may have to choose a tag's fallback, and
	// only its owner has seen them.
	Histories histories `json:"histories,omitempty"`
	// Platforms are the recalled manifests because of which this index was recalled. See indexes.go.
	Platforms []string `json:"platforms,omitempty"`
}

type histories map[string][]cache.TagVersion

// Limits for the size of a record.
const (
	maxNames     = 100
	maxHistories = 200
	maxVersions  = 8
)

func extraOf(r cache.Recall) (x extra) {
	_ = json.Unmarshal([]byte(r.Extra), &x) // most records have none
	return x
}

func (x extra) String() string {
	if len(x.Names)+len(x.Histories)+len(x.Platforms) == 0 {
		return ""
	}
	text, _ := json.Marshal(x)
	return string(text)
}

// namesOf returns all names under which a record's digest was recalled.
func namesOf(r cache.Recall) []string { return append([]string{r.Image}, extraOf(r).Names...) }

// withNames returns a record that has only some names, the first as its Image.
func withNames(r cache.Recall, names []string) cache.Recall {
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == names[0] || name == "" })
	slices.Sort(others)
	others = slices.Compact(others)
	r.Image = names[0]
	r.Extra = extra{Names: others[:min(len(others), maxNames)]}.String()
	return r
}

// withHistories adds to a record the histories of the tags that point to its image.
func withHistories(r cache.Recall, tags []cache.RecalledTag, all histories) cache.Recall {
	x := extraOf(r)
	x.Histories = histories{}
	for _, tag := range tags {
		if versions := all[tag.Image]; tag.Was == r.Digest && len(versions) > 1 && len(x.Histories) < maxHistories {
			x.Histories[tag.Image] = versions[:min(len(versions), maxVersions)]
		}
	}
	r.Extra = x.String()
	return r
}

// add merges another member's histories. A digest counts from when any member first saw it.
func (h histories) add(other histories) {
	for tag, versions := range other {
		first := map[content.Digest]cache.TagVersion{}
		for _, v := range slices.Concat(h[tag], versions) {
			if known, ok := first[v.Digest]; !ok || v.Since.Before(known.Since) {
				first[v.Digest] = cache.TagVersion{Digest: v.Digest, Since: v.Since.UTC()}
			}
		}
		h[tag] = slices.SortedFunc(maps.Values(first), func(a, b cache.TagVersion) int { return b.Since.Compare(a.Since) })
	}
}

// followHistories completes this member's tag histories from the records, until ctx ends.
func (s *service) followHistories(ctx context.Context) {
	var handled uint64
	system.Follow(ctx, s.list.Changed, func() {
		records, version := s.list.Since(handled)
		handled = version.Change
		for _, r := range records {
			for name, versions := range extraOf(r).Histories {
				if tag := imagename.TagOf(name); tag.Check() == nil {
					s.Store.AddHistory(tag, versions)
				}
			}
		}
	})
}
