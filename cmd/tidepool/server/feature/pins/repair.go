package pins

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// This file makes the pins on the members' disks follow the records: it removes what a record has ended, and restores what no member has.
// A pin without a record is left alone.

const repairEvery = time.Hour

var afterFailure = retry.Backoff{First: 5 * time.Second, Longest: 5 * time.Minute}

// followRemovals removes the pins that records have ended, until ctx ends.
func (k *keeper) followRemovals(ctx context.Context) {
	var handled uint64
	system.Follow(ctx, k.records.Changed, func() {
		records, version := k.records.Since(handled)
		for range afterFailure.Tries(ctx) {
			err := k.removeEnded(records)
			if err == nil {
				break
			}
			k.Log.Warn("cannot remove a pin that was removed at another member", zap.Error(err))
		}
		handled = version.Change
	})
}

// followRollbacks has the cache forget a tag whenever this member learns that its rollback has begun or ended, until ctx ends. The order of
// events at this member decides what is out of date, because the times of the record and of the tag may come from different clocks.
func (k *keeper) followRollbacks(ctx context.Context, handled uint64) {
	system.Follow(ctx, k.records.Changed, func() {
		records, version := k.records.Since(handled)
		for _, x := range records {
			if p, ok := feature.DecisionOf(x); ok && p.Owner == cache.HeldOwner {
				k.Store.ForgetRolledBack(p.Ref, !x.Undone)
			}
		}
		handled = version.Change
	})
}

func (k *keeper) removeEnded(records []feature.Pin) (failure error) {
	for _, x := range records {
		ended, ok := feature.DecisionOf(x)
		if !ok {
			continue
		}
		for _, p := range k.outdatedBy(x, ended.Ref) {
			_, err := k.Store.UnpinOlder(p.Owner, p.Ref, p.At)
			failure = errors.Join(failure, err)
		}
	}
	return failure
}

// outdatedBy returns the pins of a name that a record has ended, or has moved to another image. A tag's owner replaces its own pin, but a
// former owner may have one too.
func (k *keeper) outdatedBy(x feature.Pin, name content.Ref) []cache.Pin {
	if x.Undone {
		return slices.DeleteFunc(k.Store.PinsIn(name), func(p cache.Pin) bool { return p.Ref != name || !k.hasEnded(p) })
	}
	p, ok := k.Store.FindPin(feature.ManualOwner, name)
	if ok && x.Value.Owner == feature.ManualOwner && p.At.Before(x.At) && p.Manifest() != feature.PinOf(x).Manifest() {
		return []cache.Pin{p}
	}
	return nil
}

// hasEnded reports whether a record says that a pin, or the pin that it is a copy of, was removed after it was made.
func (k *keeper) hasEnded(p cache.Pin) bool {
	x, _ := k.records.Get(feature.PinKey(cluster.OwnerOf(p), p.Ref))
	return x.Undone && p.At.Before(x.At)
}

// keepRepaired restores lost pins after each change of the members, until ctx ends.
func (k *keeper) keepRepaired(ctx context.Context) {
	for ctx.Err() == nil {
		var changed <-chan struct{}
		for range afterFailure.Tries(ctx) {
			k.awaitRing(ctx)
			changed = k.Cluster.Changed()
			if k.repair(ctx) {
				break
			}
		}
		select {
		case <-changed:
		case <-time.After(repairEvery):
		case <-ctx.Done():
		}
	}
}

// repair restores the recorded pins that no member has, of the repositories that this one owns. It reports whether nothing is left to do.
func (k *keeper) repair(ctx context.Context) (isDone bool) {
	elsewhere := slices.DeleteFunc(k.records.All(), func(x feature.Pin) bool {
		p := feature.PinOf(x)
		if x.Undone || !k.isRestorable(p) || k.Cluster.Owner(p.Ref) != k.Cluster.Name {
			return true
		}
		own, _ := k.Store.FindPin(p.Owner, p.Ref)
		return carriesOut(own, x)
	})
	if len(elsewhere) == 0 {
		k.unrepaired.Store(nil)
		return true
	}
	if !k.Cluster.IsSettled() || k.isRecovering.Load() { // a restarting member probably has them
		return false
	}
	missing, err := k.unheld(ctx, elsewhere)
	if err != nil {
		k.Log.Debug("cannot tell yet whether pins are lost", zap.Error(err))
		return false
	}
	var losses []loss
	for _, x := range missing {
		if err := k.restore(ctx, x); err != nil && ctx.Err() == nil {
			losses = append(losses, loss{pin: feature.PinOf(x), err: err})
		}
	}
	k.report(&k.unrepaired, losses)
	return len(losses) == 0
}

// carriesOut reports whether a pin, or a copy of it, is the one that a record describes, or a later one.
func carriesOut(p cache.Pin, x feature.Pin) bool {
	isSameName := p.Ref == x.Value.Name() && cluster.OwnerOf(p) == x.Value.Owner
	return isSameName && !p.At.Add(1).Before(x.At) // record may have made it a nanosecond later
}

// unheld returns the records that no member carries out.
func (k *keeper) unheld(ctx context.Context, records []feature.Pin) (missing []feature.Pin, err error) {
	names := make([]content.Ref, len(records))
	for i, x := range records {
		names[i] = x.Value.Name()
	}
	pins, silent := k.Cluster.Router.Remotes.Pinned(ctx, k.Cluster.Gossip.View(), names)
	if len(silent) > 0 {
		return nil, fmt.Errorf("%s did not respond", strings.Join(silent, ", "))
	}
	isHeld := make([]bool, len(records))
	for _, p := range pins {
		isHeld[p.Scope] = isHeld[p.Scope] || carriesOut(p.Pin, records[p.Scope])
	}
	for i, x := range records {
		if !isHeld[i] && !slices.ContainsFunc(k.Store.PinsIn(names[i]), func(p cache.Pin) bool { return carriesOut(p, x) }) {
			missing = append(missing, x)
		}
	}
	return missing, nil
}

// restore fetches and pins an image. While a member is down, that one probably has the pin, so this is only a copy, which goes back to it
// if it returns.
func (k *keeper) restore(ctx context.Context, x feature.Pin) (err error) {
	ctx = content.WithKeep(content.WithUrgency(ctx, content.Warming), content.ForPin)
	p := feature.PinOf(x)
	if down := k.Cluster.Down(); len(down) > 0 && p.Owner == feature.ManualOwner {
		err = k.applyAs(ctx, x, cluster.HeldFor(down[0], feature.ManualOwner), nil)
	} else {
		err = k.Apply(ctx, x, nil)
	}
	if err == nil {
		k.Log.Info("restored a pin or a rollback that no member had", zap.Stringer("image", p.Ref))
	}
	return err
}
