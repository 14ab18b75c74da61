package nodes

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// placesOf returns where a node's pull of an image looks, or nil if it does not arrive here.
func (s *service) placesOf(image string) []content.Ref {
	name, err := s.Live().Names.ResolveWorkload(image, names.Evidence{})
	if err != nil {
		return nil
	}
	return name.Places
}

// watchlist has the repositories of boot images, and whether nodes request one of those by digest. A new node often has newer versions than
// the last list.
type watchlist map[repository]bool

type repository struct{ registry, repo string }

func (s *service) watchFor(images []string) watchlist {
	w := watchlist{}
	for _, image := range images {
		for _, place := range s.placesOf(image) {
			at := repository{place.Registry, place.Repo}
			w[at] = w[at] || place.Tag == ""
		}
	}
	return w
}

// has reports whether requests for a manifest are recorded.
func (w watchlist) has(manifest content.Ref) bool {
	hasDigests, ok := w[repository{manifest.Registry, manifest.Repo}]
	return ok && (manifest.Tag != "" || hasDigests)
}

// watchBootImages makes requests for the boot images of all clusters count from now on.
func (s *service) watchBootImages() {
	s.watching.Lock()
	defer s.watching.Unlock()
	clusters := s.knownClusters()
	if len(clusters) == 0 {
		s.watched.Store(nil)
		return
	}
	var images []string
	for _, f := range clusters {
		images = append(images, f.Cluster.BootImages...)
	}
	s.watched.Store(new(s.watchFor(images)))
}

// dryRunsAtOnce limits the requests to other members.
const dryRunsAtOnce = 8

// checkImages adds to a verdict whether all boot images are known to be safe. Unless a boot has shown that nodes pull them, they may be
// preloaded, so an unsafe one is only a doubt.
func (s *service) checkImages(ctx context.Context, v *Verdict, c *workloads.Cluster, images *cache.InUseReport, showsNames bool) {
	ctx, cancel := context.WithTimeout(ctx, s.Timing.MemberTimeout/2) // the rest of the status has used up the other half
	defer cancel()
	shown := slices.Clone(c.BootImages)
	reasons := make([]string, len(shown))
	var dryRuns errgroup.Group
	dryRuns.SetLimit(dryRunsAtOnce)
	for i, image := range c.BootImages {
		dryRuns.Go(func() error {
			places := s.placesOf(image)
			reasons[i] = s.whyUnsafe(ctx, image, places, c, images)
			isPrivate := slices.ContainsFunc(places, func(at content.Ref) bool { return s.Live().Upstream(at.Registry).Callers > 0 })
			if reasons[i] != "" && isPrivate && !showsNames {
				shown[i] = "a private image of " + places[0].Registry
				reasons[i] = "run tidepool status on the server"
			}
			if reasons[i] != "" {
				return ctx.Err()
			}
			return nil
		})
	}
	if dryRuns.Wait() != nil {
		v.Doubts = append(v.Doubts, "the boot images could not be checked in time: see tidepool ring")
		return
	}
	var unsafe []string
	for i, reason := range reasons {
		if reason == "" {
			continue
		}
		unsafe = append(unsafe, shown[i])
		if v.LastBoot != nil {
			v.Obstacles = append(v.Obstacles, fmt.Sprintf("it needs %s (%s)", shown[i], reason))
		}
	}
	v.ImagesSafe = len(unsafe) == 0 && c.HasSandbox
	if len(unsafe) > 0 && v.LastBoot == nil {
		v.Doubts = append(v.Doubts, "these boot images are not safe, which matters unless nodes have them preloaded"+firstFew(unsafe))
	}
	if !c.HasSandbox {
		v.Doubts = append(v.Doubts, "the sandbox image is unknown, because no node reports one named pause: put it first in imageList.extraImages")
	}
}

// whyUnsafe returns the reason and the remedy unless a dry run shows that a new node would get an image in an outage. The report on the
// images in use has better advice, but is no proof: it lacks an image that was purged.
func (s *service) whyUnsafe(ctx context.Context, image string, places []content.Ref, c *workloads.Cluster, images *cache.InUseReport) string {
	if images != nil {
		for _, risk := range images.AtRisk {
			if risk.Image == image || slices.ContainsFunc(places, func(at content.Ref) bool { return at.String() == risk.Image }) {
				return fmt.Sprintf("%s: %s", risk.Reason, risk.Advice)
			}
		}
	}
	if len(places) > 0 {
		if _, o := s.Follow(ctx, feature.DryRun{Names: places, Mode: content.InOutage}, s.Timing.MemberTimeout/4); o.Failure == "" {
			return ""
		}
	}
	return cmp.Or(c.NotKept[image], "it could not be served: send the list again, or see tidepool why --outage")
}
