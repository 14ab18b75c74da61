package cache

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
)

// AffectedTags returns the tags whose clients an action on some tags, digests or repositories can affect, sorted. A tag resolves only to a
// digest in its history. A digest without a repository means all repositories.
func (c *Cache) AffectedTags(subjects []Ref) []Ref {
	found, repos, wanted := map[Ref]bool{}, map[Ref]bool{}, map[Ref]bool{}
	for _, x := range subjects {
		if x.Tag != "" {
			found[x] = true
			continue
		}
		repo := x.Repository()
		repos[repo], wanted[repo.At(x.Digest)] = true, true
		if !x.Digest.IsZero() {
			for _, d := range slices.Concat(c.catalog.ParentsOf(x.Digest), c.catalog.Children(x.Digest)) {
				wanted[repo.At(d)] = true
			}
		}
	}
	examine := func(repo, tag Ref, history []catalog.Version) {
		if wanted[repo.At(Digest{})] || slices.ContainsFunc(history, func(v catalog.Version) bool { return wanted[repo.At(v.Digest)] }) {
			found[tag] = true
		}
	}
	for repo := range repos {
		if repo.Repo == "" {
			c.catalog.EachHistory(func(tag Ref, history []catalog.Version) { examine(repo, tag, history) })
			continue
		}
		for _, tag := range c.catalog.TagsWithHistory(repo) {
			examine(repo, tag, c.catalog.History(tag))
		}
	}
	return slices.SortedFunc(maps.Keys(found), func(a, b Ref) int { return cmp.Compare(a.String(), b.String()) })
}
