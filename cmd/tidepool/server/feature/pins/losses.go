package pins

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// LostImage is a pinned or pushed image that is incomplete, and cannot be fetched again.
type LostImage struct {
	Image  string `json:"image"`
	Reason string `json:"reason"`
	Remedy string `json:"remedy"`
}

// loss is an image that cannot be restored.
type loss struct {
	pin  cache.Pin
	part content.Digest // whose file is missing; zero: no member has the pin
	err  error
}

const (
	scanEvery = 24 * time.Hour
	// rescanAfter is the least time between two scans, because one reads all pins.
	rescanAfter = time.Minute
	// maxMissing limits the work and the report after the loss of a whole disk.
	maxMissing = 1000
)

var errNoCopy = errors.New("its file is missing or was corrupt, and there is no other copy")

// watchFiles looks for missing files of pinned and pushed images after the start, after the cache has found a corrupt file, and daily.
// It also looks after the members have changed: one may have died before a repair had copied its layers here.
func (k *keeper) watchFiles(ctx context.Context) {
	var corrupt uint64
	var scanned time.Time
	period := time.Duration(0)
	membersChanged := k.Cluster.Changed()
	for system.Sleep(ctx, k.Timing.StateEvery) == nil {
		stats := k.Store.Stats()
		if stats.Corrupt != corrupt {
			period = min(period, rescanAfter)
		}
		select {
		case <-membersChanged:
			membersChanged = k.Cluster.Changed()
			period = min(period, rescanAfter)
		default:
		}
		if !stats.Scanned || time.Since(scanned) < period {
			continue
		}
		corrupt = stats.Corrupt
		period = scanEvery
		if !k.restoreFiles(ctx) {
			period = 5 * rescanAfter
		}
		scanned = time.Now()
	}
}

// restoreFiles fetches the missing parts of pins again, and reports the rest. It returns false if it has to be repeated.
func (k *keeper) restoreFiles(ctx context.Context) (isDone bool) {
	var pinned, pushed []loss
	parts := map[content.Digest]content.Ref{}
	k.Store.EachMissingPart(func(p cache.Pin, x cache.Part) bool {
		switch missing := (loss{p, x.Digest, fmt.Errorf("%s: %w", x.Digest, errNoCopy)}); {
		case x.Ref.Mutable(): // a tag's manifest is a part of its own, and a list can be rebuilt
		case p.IsPushed() || p.IsUnused():
			pushed = append(pushed, missing)
		default:
			pinned = append(pinned, missing)
			parts[x.Digest] = x.Ref
		}
		return len(pinned)+len(pushed) < maxMissing
	})
	losses, isCertain := k.withoutReplicas(ctx, pushed)
	asPin := content.WithKeep(content.WithUrgency(ctx, content.Warming), content.ForPin)
	for _, x := range pinned {
		part := []cache.Part{{Ref: parts[x.part], Digest: x.part}}
		if x.err = k.Store.Stage(asPin, part, nil, func() error { return nil }); x.err != nil {
			losses = append(losses, x)
		}
	}
	if ctx.Err() == nil {
		k.report(&k.incomplete, losses)
	}
	return isCertain && len(losses) == 0
}

// withoutReplicas returns those of some pushed parts that no other member has either. Pulls and repairs fetch the others.
func (k *keeper) withoutReplicas(ctx context.Context, missing []loss) (lost []loss, isCertain bool) {
	if len(missing) == 0 {
		return nil, true
	}
	var digests []content.Digest
	for _, x := range missing {
		digests = append(digests, x.part)
	}
	stored, silent := shared.AskAll[[]content.Digest](ctx, k.Cluster, k.Timing.MemberTimeout, storedPath, digests)
	if slices.ContainsFunc(silent, k.Cluster.IsThere) || k.Cluster != nil && !k.Cluster.IsSettled() {
		return nil, false
	}
	for _, has := range stored {
		missing = slices.DeleteFunc(missing, func(x loss) bool { return slices.Contains(has, x.part) })
	}
	return missing, true
}

// report replaces a list of losses, and logs the new ones.
func (k *keeper) report(list *atomic.Pointer[[]loss], losses []loss) {
	logged := map[content.Ref]bool{}
	if before := list.Swap(&losses); before != nil {
		for _, x := range *before {
			logged[x.pin.Ref] = true
		}
	}
	for _, x := range losses {
		if !logged[x.pin.Ref] {
			logged[x.pin.Ref] = true
			k.Log.Error("a pinned or pushed image is lost", zap.Stringer("image", x.pin.Ref), zap.Error(x.err))
		}
	}
}

// lost returns the reported images that have not been restored or given up since.
func (k *keeper) lost() (all []LostImage) {
	for _, list := range []*[]loss{k.unrepaired.Load(), k.incomplete.Load()} {
		if list == nil {
			continue
		}
		for _, x := range *list {
			if k.isStillLost(x) {
				all = append(all, LostImage{x.pin.Ref.String(), content.OneLine(x.err.Error()), remedyFor(x.pin)})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b LostImage) int { return strings.Compare(a.Image, b.Image) })
	return slices.CompactFunc(all, func(a, b LostImage) bool { return a.Image == b.Image })
}

func (k *keeper) isStillLost(x loss) bool {
	if x.part.IsZero() {
		record, _ := k.records.Get(feature.PinKey(x.pin.Owner, x.pin.Ref))
		return record.At.Equal(x.pin.At)
	}
	now, _ := k.Store.FindPin(x.pin.Owner, x.pin.Ref)
	return slices.Contains(now.Digests(), x.part) && !k.Store.Holds(x.part)
}

func remedyFor(p cache.Pin) string {
	switch cluster.OwnerOf(p) {
	case cache.PushOwner, cache.UnusedOwner:
		return "push it again, restore a backup, or give it up with tidepool delete"
	case cache.HeldOwner:
		return "restore a backup, or give it up with tidepool tag --release"
	case feature.ManualOwner:
		return "restore a backup, or give it up with tidepool unpin"
	}
	return "restore a backup, or remove it from warm in the configuration"
}

var _ feature.LocalStatus = (*service)(nil)

func (*service) StatusIsLocal() {}

// Status returns the lost images.
func (s *service) Status(context.Context) any { return s.keeper.lost() }

// Health reports lost images and an incomplete recovery.
func (s *service) Health() (checks []admin.Check) {
	if err := s.keeper.problem.Load(); err != nil {
		checks = append(checks, admin.Check{Name: "pins", Mild: true,
			Err: fmt.Errorf("not all pins and rollbacks in the bucket are recovered yet: %w", *err)})
	}
	if n := len(s.keeper.lost()); n > 0 { // anybody may read /healthz, so it names no image
		checks = append(checks, admin.Check{Name: "lost images", Mild: true,
			Err: fmt.Errorf("pinned or pushed images are incomplete and cannot be fetched again (%d): tidepool status lists them", n)})
	}
	return checks
}
