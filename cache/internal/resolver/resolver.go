// Package resolver decides which manifest a client gets. It starts from what the registry names (package tags), and applies pushes,
// rollbacks, admit rules, recalls and the fallback to an earlier image:
//
//   - Which digest does this tag get? See Resolve, and Preview for a dry run.
//   - May this digest be served? See Check.
//   - Open and Stat combine both with fetching the manifest.
package resolver

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/inuse"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/internal/tags"
)

type (
	Ref     = content.Ref
	Digest  = content.Digest
	Request = content.Request
)

// Options configures a Resolver. cache.Options describes the functions, all of which are optional.
type Options struct {
	Policy      *policy.Policy
	Store       *store.Store
	Pins        *hosted.Store
	Permissions *permission.Permissions
	Fetcher     *fetch.Fetcher
	InUse       *inuse.Tracker // nil: images in use are not tracked
	Tags        *tags.Tags
	Log         *zap.Logger

	Admit             func(repo Ref) *AdmitRule
	Held              func(HeldTag)
	UserElsewhere     func(ctx context.Context, blob Digest) Digest
	AdmittedElsewhere func(ctx context.Context, content Ref) bool
	WithheldElsewhere func(ctx context.Context, blob Ref) bool
}

// Resolver decides for one cache.
type Resolver struct {
	o           Options
	log         *zap.Logger
	policy      *policy.Policy
	store       *store.Store
	catalog     *catalog.Catalog
	disk        *disk.Store
	pins        *hosted.Store
	permissions *permission.Permissions
	records     *permission.Tags
	fetcher     *fetch.Fetcher
	inUse       *inuse.Tracker
	tags        *tags.Tags

	recalls    *recall.List
	admissions *admissions
	retained   retained
	routes     *keyed.List[*RouteHint]
	recent     [256]atomic.Pointer[recentResult] // by the hash of the request; the newer of two replaces the older
	recentSeed maphash.Seed

	cleared   simplelru.LRUCache[Ref, clearance]    // digests that a rule has admitted
	unsigned  bounded.Cooldowns[content.RequestKey] // images without a signature
	announced bounded.Cooldowns[content.RequestKey] // digests without a tag that were reported to Options.Held
	unused    bounded.Cooldowns[content.RequestKey] // blobs that no other member vouches for

	refusedNew, refusedUnsigned [2]atomic.Uint64 // the second counts for rules with dry_run
}

var (
	_ tags.Rules   = (*Resolver)(nil)
	_ inuse.Client = (*Resolver)(nil)
)

// New reads the resolver's lists from the data directory.
func New(o Options) *Resolver {
	r := &Resolver{
		o: o, log: o.Log, policy: o.Policy, store: o.Store, catalog: o.Store.Catalog, disk: o.Store.Disk, pins: o.Pins,
		permissions: o.Permissions, records: o.Permissions.Tags, fetcher: o.Fetcher, inUse: o.InUse, tags: o.Tags,
		retained: retained{byHolder: map[Ref][]Digest{}}, recentSeed: maphash.MakeSeed(), cleared: bounded.NewLRU[Ref, clearance](maxCleared),
		unsigned: newCooldowns(), announced: newCooldowns(), unused: newCooldowns(),
	}
	r.recalls = r.openRecalls()
	r.admissions = r.openAdmissions()
	r.routes = r.openRoutes()
	return r
}

// Start starts the background work, which ends with ctx.
func (r *Resolver) Start(ctx context.Context, background *sync.WaitGroup) {
	background.Go(func() { r.saveAdmissions(ctx) })
	background.Go(func() {
		keyed.KeepSaved(ctx, r.routes, r.pruneRoutes, func(err error) {
			r.log.Error("cannot save the state that is needed in an outage: a restart would lose the latest changes", zap.Error(err))
		})
	})
	if r.o.Admit != nil {
		background.Go(func() { r.followTags(ctx) })
	}
}

// Close cancels the requests that outlive their clients.
func (r *Resolver) Close() { r.admissions.listings.Close() }

// Check returns an error if clients may not have a digest, because it is recalled or not admitted.
func (r *Resolver) Check(ctx context.Context, req Request) error {
	if err := r.checkNotRecalled(ctx, req); err != nil {
		return err
	}
	return r.checkRules(ctx, req)
}

// CheckRequest is the part of Check that comes before any content is opened for a client. The admit rules for a manifest are left to
// Open, which can reuse their result.
func (r *Resolver) CheckRequest(ctx context.Context, req Request) error {
	switch {
	case !policy.IsForClient(req):
		return nil
	case req.Ref.Kind == content.KindBlob:
		return r.Check(ctx, req)
	}
	return r.checkNotRecalled(ctx, req)
}

func (r *Resolver) checkNotRecalled(ctx context.Context, req Request) error {
	if set := r.recalls.Current.Load(); set != nil && !req.Ref.Digest.IsZero() {
		return r.checkRecalled(ctx, set, req)
	}
	return nil
}

func (r *Resolver) checkRules(ctx context.Context, req Request) error {
	if rule := r.admitRule(req.Ref); rule != nil && !req.Ref.Digest.IsZero() {
		return r.checkAdmitted(ctx, req, rule)
	}
	return nil
}

// Restricts reports whether Check could deny some content of a repository.
func (r *Resolver) Restricts(ref Ref) bool {
	return r.recalls.Current.Load() != nil || r.admitRule(ref) != nil
}

// CheckMount returns an error if a blob is stored only because a scanner has pulled it, and is still quarantined.
func (r *Resolver) CheckMount(ctx context.Context, req Request) error {
	if rule := r.admitRule(req.Ref); rule != nil && rule.HasExceptions {
		req.Exempt = false
		return r.checkAdmitted(ctx, req, rule)
	}
	return nil
}

// admitRule returns the rule for the images of a repository, or nil if all are served.
func (r *Resolver) admitRule(ref Ref) *AdmitRule { return r.ruleOf(ref, r.o.Admit) }

func (r *Resolver) ruleOf(ref Ref, rules admitRules) *AdmitRule {
	if rules == nil || !store.IsContent(ref) {
		return nil
	}
	if rule := rules(ref.Repository()); rule != nil && !r.policy.HostedOrInBucket(ref.Registry) {
		return rule
	}
	return nil
}

// CountRefused returns how many requests the admit rules have denied. The second number of each is what rules with dry_run would deny.
func (r *Resolver) CountRefused() (tooNew, unsigned [2]uint64) {
	for i := range tooNew {
		tooNew[i] = r.refusedNew[i].Load()
		unsigned[i] = r.refusedUnsigned[i].Load()
	}
	return tooNew, unsigned
}

func newCooldowns() bounded.Cooldowns[content.RequestKey] {
	return bounded.NewCooldowns[content.RequestKey](bounded.DefaultSize)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
