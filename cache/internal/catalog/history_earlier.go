package catalog

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// AddEarlier completes the history of a tag with versions from elsewhere, given newest first. Each unknown digest is placed by its time.
func (c *Catalog) AddEarlier(tag content.Ref, versions []Version) {
	all := c.History(tag)
	known := len(all)
	for _, v := range versions {
		if v.Digest.IsZero() || slices.ContainsFunc(all, func(x Version) bool { return x.Digest == v.Digest }) {
			continue
		}
		at := len(all)
		for at > 0 && all[at-1].Since.Before(v.Since) {
			at--
		}
		all = slices.Insert(all, at, v)
	}
	if len(all) == known {
		return
	}
	all = all[:min(len(all), MaxVersions)]
	slices.Reverse(all)
	c.db.Put(historyKey(tag), encodeHistory(all))
	c.historyChanges.Add(1)
}
