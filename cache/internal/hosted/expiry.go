package hosted

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Retention and garbage collection first make a plan, which changes nothing. The regular passes and tidepool purge --expired carry it out,
// and a preview only describes it, so they cannot disagree about what has expired.

// Stage says when something expires.
type Stage uint8

// The stages. Each includes the effects of those before it.
const (
	Now           Stage = iota
	AfterGrace          // when the images of the tags that are deleted now have had their grace period
	WithoutDryRun       // only if its rule had no dry_run
	Stages              // their number
)

// Expiry describes a run of retention and garbage collection.
type Expiry struct {
	Expired []Expired
	Kept    []KeptTag
	Bytes   [Stages]int64 // freed by each stage, in addition to those before it
	Skipped []string      // why some content was not examined or not deleted
}

// Expired is a tag that is deleted, or an image that is no longer available by its digest.
type Expired struct {
	Ref   content.Ref
	Rule  string // the name of a rule, or a configuration key
	Stage Stage
}

// KeptTag is a tag that its rule would delete if it were not in use.
type KeptTag struct {
	Ref    content.Ref
	Rule   string
	Reason KeepReason

	// With WasPulled: the tag or the digest that was requested last, when, and by whom if that is known.
	PulledAs content.Ref
	PulledAt time.Time
	Client   string
}

// KeepReason says why an old tag stays.
type KeepReason string

// The reasons.
const (
	WasPulled     KeepReason = "pulled"
	IsOnList      KeepReason = "listed"   // a list of images in use has it or cannot be read, or its image stands in for another
	WasRestored   KeepReason = "restored" // from a backup
	LacksPullData KeepReason = "unknown"  // the records of pulls do not reach back far enough
)

// ExpireOptions say what Expire does.
type ExpireOptions struct {
	DryRun bool
	// Elsewhere are the expired tags that other members of the cluster have found. Each decides about its own repositories, but the
	// replicas here go too.
	Elsewhere []Expired
}

// plan is what a pass is about to do.
type plan struct {
	Expiry
	tags    []expiredTag
	unused  [Stages][]expiredPin
	renewed []renewal
}

// renewal is a replaced image that has not expired, because it was pulled.
type renewal struct {
	Pin
	pulled time.Time
}

// expiredPin is a pin that goes, and the rule by which it does.
type expiredPin struct {
	Pin
	rule string
}

func (p *plan) skip(err error) { p.Skipped = append(p.Skipped, err.Error()) }

// makePlan plans nothing while the clock or the pins are in doubt. Unused content that expires within lookAhead is for a later stage.
func (s *Store) makePlan(ctx context.Context, lookAhead time.Duration) *plan {
	p := new(plan)
	if err := s.expiryDoubt(); err != nil {
		p.skip(err)
		return p
	}
	s.planTags(ctx, p)
	s.planUnused(ctx, p, lookAhead)
	return p
}

func (s *Store) expiryDoubt() error {
	s.Wait()
	return errors.Join(s.ClockDoubt(), s.Doubt())
}

func (s *Store) carryOut(ctx context.Context, p *plan) {
	s.deleteTags(ctx, p)
	s.dropExpired(ctx, p)
	if s.expiryDoubt() == nil {
		s.dropOrphans(ctx)
		s.inferFormerTags(ctx)
	}
}

// ExpiredTags returns the tags that this member's rules would delete now, and those that they spare.
func (s *Store) ExpiredTags(ctx context.Context) Expiry {
	p := new(plan)
	if s.expiryDoubt() == nil {
		s.planTags(ctx, p)
	}
	p.Expired = p.describeTags()
	return p.Expiry
}

// Expire runs retention and garbage collection now, and returns what they have removed, or would remove.
func (s *Store) Expire(ctx context.Context, o ExpireOptions) (Expiry, error) {
	if err := s.expiring.Acquire(ctx, 1); err != nil {
		return Expiry{}, err
	}
	defer s.expiring.Release(1)
	p := s.makePlan(ctx, s.UnusedFor(Deleted))
	if err := s.describe(ctx, p, o.Elsewhere); err != nil {
		return Expiry{}, err
	}
	if !o.DryRun {
		s.carryOut(ctx, p)
	}
	return p.Expiry, ctx.Err()
}

const (
	// SettleTime is the pause before the first pass, in which a starting server learns its cluster's lists of images in use.
	SettleTime = time.Minute
	// A push that does not fit applies the rules, at most once in pushPassEvery. It waits for at most pushPassLimit, because containerd
	// gives up after 30 seconds.
	pushPassEvery, pushPassLimit = time.Minute, 15 * time.Second
)

// CleanUp deletes unused content, old tags and unfinished uploads at intervals, until ctx ends.
func (s *Store) CleanUp(ctx context.Context) {
	var discarding sync.WaitGroup
	defer discarding.Wait()
	discarding.Go(func() { s.keepDiscarding(ctx) })
	interval := func() time.Duration {
		shortest := min(s.UnusedFor(Waiting), s.UnusedFor(Replaced), s.UnusedFor(Deleted))
		return min(max(shortest/24, time.Second), time.Hour)
	}
	_ = system.Sleep(ctx, min(SettleTime, interval()))
	for {
		select {
		case <-s.rulesChanged: // this pass has the new rules
		default:
		}
		s.expireUploads(ctx)
		s.discardDeleted(ctx)
		if ctx.Err() == nil && s.expiring.Acquire(ctx, 1) == nil {
			p := s.makePlan(ctx, 0)
			s.logDryRuns(p)
			s.carryOut(ctx, p)
			s.expiring.Release(1)
		}
		s.Compact()
		s.Save(false)
		if !s.Empty() {
			s.disk.KeepReserve()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval()):
		case <-s.rulesChanged:
		}
	}
}

// RulesChanged starts a pass without waiting for the next regular one.
func (s *Store) RulesChanged() { system.Wake(s.rulesChanged) }

// expireForPush deletes the expired tags, so that a push can take the space of their images, and reports whether there were any. If a pass
// is running, it waits for that one. The caller must hold no repository's lock.
func (s *Store) expireForPush() (hasFound bool) {
	ctx, cancel := context.WithTimeout(context.Background(), pushPassLimit)
	defer cancel()
	if s.expiring.Acquire(ctx, 1) != nil {
		return false
	}
	defer s.expiring.Release(1)
	if time.Since(s.lastPushPass) < pushPassEvery || s.expiryDoubt() != nil {
		return false
	}
	p := new(plan)
	s.planTags(ctx, p)
	s.deleteTags(ctx, p)
	s.lastPushPass = time.Now()
	return slices.ContainsFunc(p.tags, func(t expiredTag) bool { return !t.rule.DryRun })
}
