package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/recalls"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
)

// openStore opens the cache. Its source are the upstreams, or in a cluster the router, which also asks other members.
func (r *Server) openStore(ctx context.Context) (err error) {
	var source content.Source = upstreams{r}
	options := r.storeOptions()
	options.Replaced, options.Unpushed = r.tagMoved, r.unpushed
	if r.cfg.Cluster.On() {
		if r.cluster, err = join(ctx, r.cfg, upstreams{r}, r.environment, r.log); err != nil {
			return err
		}
		source, options.Keep, options.Owns = r.cluster.router, r.cluster.router.Keep, r.cluster.router.Owns
		options.Lied, options.PulledElsewhere = r.cluster.router.Lied, r.cluster.pulled
		options.Landed, options.Named = r.cluster.copies.Landed, r.cluster.copies.Named
		options.Moved, options.UserElsewhere = r.cluster.moved, recalls.UserAt(r.cluster.otherMembers())
		options.AdmittedElsewhere = newimages.AdmittedAt(r.cluster.otherMembers())
		r.cluster.claims = r.newClaims(options.Hosted)
		options.Claims = r.cluster.claims
	}
	if r.bucket != nil {
		options.Bucket, options.InBucket = r.bucket, r.inBucket
	}
	if landed := options.Landed; r.cached != nil {
		options.Landed = func(ref content.Ref, d content.Desc, k cache.Keeping) {
			r.cached.Upload(ref)
			if landed != nil {
				landed(ref, d, k)
			}
		}
	}
	if r.store, err = cache.New(ctx, source, options); err != nil {
		return errors.Join(fmt.Errorf("the store in %s (--data): %w", r.cfg.Data, err), r.cluster.abandon())
	}
	r.lists = shared.NewLists(ctx, r.cluster.otherMembers(), r.log.Named("lists"))
	r.features = r.openFeatures()
	if r.cluster != nil {
		r.serveMembers(ctx)
	}
	return nil
}

// unpushed tells webhooks and the other members that pushed content was deleted.
func (r *Server) unpushed(p cache.Pin) {
	if p.Owner == cache.PushOwner && p.Ref.Tag != "" {
		r.tagMoved(p.Ref, content.Digest{})
	}
	if r.cluster != nil && !r.cluster.claims.Decides(p.Ref.Registry) { // otherwise the members that keep it have deleted it already
		r.cluster.tell(cluster.Event{Kind: cluster.Unpinned, Ref: p.Ref, Of: p.Owner})
	}
}

func (r *Server) storeOptions() cache.Options {
	cfg, log, w := r.cfg, r.log, r.environment
	known := func(registry string) upstreamFlags { return r.live.Load().known[registry] }
	return cache.Options{
		Dir: cfg.Data, Disk: diskBudget(cfg), Memory: int64(cfg.Memory),
		Absence:      cmp.Or(time.Duration(cfg.Missing), -1), // negative: no 404 is remembered
		Aging:        func(ref content.Ref) cache.Aging { return config.TagRules(r.live.Load().cfg.Tags).Aging(ref) },
		Private:      func(registry string) bool { return known(registry).private },
		Callers:      func(registry string) time.Duration { return known(registry).callers },
		Hosted:       func(registry string) bool { return r.live.Load().hosted(registry) && !r.inBucket(registry) },
		Offline:      func(registry string) bool { return !r.inBucket(registry) && r.registries().IsOffline(registry) },
		TagRule:      r.ruleOfPushes,
		Admit:        r.ruleOfNew,
		Held:         r.imageHeld,
		UnusedFor:    func(why cache.Unused) time.Duration { return r.live.Load().cfg.Push.UnusedFor(why) },
		ProvenRanges: cfg.Ranges == "proven",
		Fill:         map[config.Fill]cache.Fill{"auto": cache.FillAuto, "whole": cache.FillWhole, "asked": cache.FillAsked}[cfg.Fill],
		ScrubRate:    cmp.Or(int64(cfg.Scrub), -1), FS: w.FS, Now: w.Now, Log: log.Named("cache"),
	}
}
