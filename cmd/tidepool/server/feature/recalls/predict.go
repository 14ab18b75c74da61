package recalls

import (
	"context"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// maxProbes is for how many tags a prediction asks the registries. If more are affected, it assumes that they respond as they last did.
const maxProbes = 20

// predict replaces the members' estimates of what each tag will resolve to by the dry run of a pull.
func (x *spread) predict(ctx context.Context) {
	run := func(mode content.DryRun, first, end int) {
		q := feature.DryRun{Mode: mode, Within: learnTimeout, Recalls: x.records}
		for _, tag := range x.tags[first:end] {
			q.Names = append(q.Names, imagename.TagOf(tag.Image))
		}
		for i, o := range x.DryRun(ctx, q, 2*x.Timing.MemberTimeout, x.silent) {
			switch tag := &x.tags[first+i]; {
			case o.Fails():
				tag.Now = ""
			case o.Failure == "" && o.Digest.String() != tag.Was:
				tag.Now = o.Digest.String()
			}
		}
	}
	if len(x.tags) > maxProbes {
		run(content.AsLastSeen, 0, len(x.tags))
		return
	}
	var probes sync.WaitGroup
	for i := range x.tags {
		probes.Go(func() { run(content.Probing, i, i+1) })
	}
	probes.Wait()
}
