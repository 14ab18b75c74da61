package recalls

import (
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// effect returns what the records change, and replaces the members' estimates in x.tags by that. A recall must not wait for dry runs, so
// what clients got before is found afterwards, from the earlier records.
func (x *spread) effect(ctx context.Context, earlier []cache.Recall) feature.Effect {
	var subjects []content.Ref
	var before []cache.Recall
	for _, r := range x.records {
		d, _ := content.ParseDigest(r.Digest) // it was a Digest before
		subjects = append(subjects, content.Ref{Digest: d})
		was := cache.Recall{Digest: r.Digest, Image: r.Image, Undone: true}
		if i := indexOf(earlier, r.Digest); i >= 0 {
			was = earlier[i]
		}
		was.At = r.At.Add(1) // so that it replaces r
		before = append(before, was)
	}
	for _, tag := range x.tags {
		subjects = append(subjects, imagename.TagOf(tag.Image))
	}
	watch := x.WatchSupposing(ctx, before, x.silent, subjects...)
	e := watch.EffectOfRecalls(ctx, x.records, learnTimeout, x.dryRun)
	if !x.dryRun {
		watch.Spread(ctx, e)
	}
	for _, tag := range e.Tags {
		if i := slices.IndexFunc(x.tags, func(t cache.RecalledTag) bool { return t.Image == tag.Image }); i >= 0 && tag.State != feature.Unknown {
			x.tags[i].Now = tag.After
		}
	}
	return e
}
