package pins

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// keeper records the operator's pins and rollbacks in a shared list, which takes them to all members and into the bucket. A command changes
// the pin on one disk, and publishes the record before it returns. In a cluster, all members then answer by the records (records_index.go)
// and repair their disks toward them (repair.go). A single server carries them out only after a restore or on a new disk. Records of
// removals do not expire, so no backup is old enough to undo one.
type keeper struct {
	*feature.Host
	records shared.Statements[feature.PinnedImage]

	isRecovering atomic.Bool           // see recover
	problem      atomic.Pointer[error] // why the recovery is not complete

	unrepaired atomic.Pointer[[]loss] // see repair
	incomplete atomic.Pointer[[]loss] // see restoreFiles
}

const (
	heldPath  = "/pins/held"  // nothing → []feature.Pin
	applyPath = "/pins/apply" // applyOrder → nothing
	partPath  = "/pins/part"  // content.Ref → its bytes

	heldTimeout = time.Minute
	// recordEvery is how soon a stored pin without a record gets one.
	recordEvery = time.Minute
)

// start shares the records. For discarded, see cache.PinRecords.
func (k *keeper) start(discarded func(cache.Pin) bool) {
	k.records = k.Lists.OpenStatements(k.Config.Data, k.Now, shared.Options[feature.Pin]{Name: feature.PinsList})
	stored := k.records.Change()
	k.startRecovery()
	index := newRecordIndex(k, discarded)
	k.Store.FollowRecords(index)
	k.Lists.Go(k.watchFiles)
	if k.Cluster != nil {
		k.Cluster.FindPinsBy(index.hasPart)
		k.Lists.Go(k.followRemovals)
		k.Lists.Go(func(ctx context.Context) { k.followRollbacks(ctx, stored) })
		k.Lists.Go(k.keepRepaired)
	}
	k.Lists.Go(func(ctx context.Context) {
		if k.Cluster != nil {
			k.held() // after an upgrade, some pins may exist only as copies
		}
		for ctx.Err() == nil {
			k.record(k.own())
			_ = system.Sleep(ctx, recordEvery)
		}
	})
}

func (k *keeper) serveMembers(mux *http.ServeMux) {
	mux.Handle("POST "+heldPath, shared.Answer(func(context.Context, struct{}) ([]feature.Pin, error) { return k.held(), nil }))
	mux.Handle("POST "+applyPath, shared.Answer(k.answerApply))
	mux.HandleFunc("POST "+partPath, k.servePart)
}

func (k *keeper) own() []cache.Pin {
	return append(k.Store.PinsOf(feature.ManualOwner), k.Store.PinsOf(cache.HeldOwner)...)
}

// isRestorable reports whether a pin belongs in a backup.
func (k *keeper) isRestorable(p cache.Pin) bool {
	return slices.Contains([]string{feature.ManualOwner, cache.HeldOwner, warm.RulesOwner}, p.Owner) && k.Live().Upstream(p.Ref.Registry).Callers == 0
}

// held brings the records up to date, and returns the pins that this member has, including its copies of other members' pins.
func (k *keeper) held() (all []feature.Pin) {
	var pins []cache.Pin
	for _, p := range k.Store.PinsExcept(func(owner string) bool { return owner == cache.PushOwner }) {
		p.Owner = cluster.OwnerOf(p)
		if k.isRestorable(p) {
			pins = append(pins, p)
			all = append(all, feature.RecordOf(p))
		}
	}
	k.record(pins)
	return all
}

// record records the removals that this member knows, and some of its pins. Those of rules follow from the configuration.
func (k *keeper) record(pins []cache.Pin) {
	for _, x := range k.records.All() {
		if ended := k.endOf(x.Value); !x.Undone && !ended.Before(x.At) {
			k.end(x, ended)
		}
	}
	for _, p := range pins {
		was, _ := k.records.Get(feature.PinKey(p.Owner, p.Ref))
		if p.Owner != warm.RulesOwner && k.isRestorable(p) && isNews(p, was) {
			p.At = shared.Later(p.At, was.At)
			_, _ = k.records.Merge(feature.RecordOf(p)) // it has a name and a time
		}
	}
	if err := k.records.Save(); err != nil {
		k.Log.Warn("cannot save the records of pins and rollbacks", zap.Error(err))
	}
}

// isNews reports whether a pin is a later decision than a record. A restored rollback has a new time, but is the same decision.
func isNews(p cache.Pin, was feature.Pin) bool {
	if was.Undone {
		return !p.At.Before(was.At)
	}
	return p.At.After(was.At) && (p.Owner != cache.HeldOwner || p.Manifest() != feature.PinOf(was).Manifest())
}

// endOf returns when this member last saw a pin removed, or a rollback ended by a push.
func (k *keeper) endOf(image feature.PinnedImage) time.Time {
	ended := k.Store.Unpinned(image.Owner, image.Name())
	if image.Owner != cache.HeldOwner {
		return ended
	}
	if pushed, ok := k.Store.FindPin(cache.PushOwner, image.Name()); ok && pushed.Parts[0].AsOf.After(ended) {
		return pushed.Parts[0].AsOf
	}
	return ended
}

func (k *keeper) end(x feature.Pin, at time.Time) {
	_, _ = k.records.Merge(feature.Pin{Of: x.Of, At: shared.Later(at, x.At), Undone: true}) // it has a name and a time
}

// recordUnpin records that the operator has removed a pin, of which members have some versions. It returns the time up to which pins count
// as removed, which is later than all of these whatever the members' clocks say.
func (k *keeper) recordUnpin(name content.Ref, pins []cluster.PinnedAt) time.Time {
	key := feature.PinKey(feature.ManualOwner, name)
	x, _ := k.records.Get(key)
	upTo := shared.Later(k.Now(), x.At)
	for _, p := range pins {
		if p.Ref == name && p.At.After(upTo) {
			upTo = p.At
		}
	}
	if k.isRestorable(cache.Pin{Owner: feature.ManualOwner, Ref: name}) {
		k.end(feature.Pin{Of: key}, upTo.Add(1))
	}
	return upTo
}

// cancel ends the record of a pin that no responding member has, and reports whether it was in force.
func (k *keeper) cancel(owner string, name content.Ref) bool {
	x, ok := k.records.Get(feature.PinKey(owner, name))
	if !ok || x.Undone {
		return false
	}
	k.end(x, k.Now())
	return k.Cluster != nil || k.isRecovering.Load()
}

// publish records what an order has changed. It returns when the other members and the bucket have that, or after a few seconds. It does
// not wait for members that are known to be silent.
func (k *keeper) publish(ctx context.Context, silent ...string) {
	k.record(k.own())
	if slices.Contains(k.records.Tell(ctx, silent...), shared.TheBucket) {
		k.Log.Warn("the latest pins and rollbacks exist only on disk until the bucket responds")
	}
}

// heldAnywhere returns the latest version of each pin that a member has, and brings the records up to date.
func (k *keeper) heldAnywhere(ctx context.Context) (held map[string]feature.Pin, silent []string) {
	answers, silent := shared.AskAll[[]feature.Pin](ctx, k.Cluster, heldTimeout, heldPath, struct{}{})
	answers[k.Cluster.Self()] = k.held()
	held = map[string]feature.Pin{}
	for _, pins := range answers {
		for _, x := range pins {
			held[x.Of] = x.Merge(held[x.Of])
		}
	}
	return held, k.records.Tell(ctx, silent...)
}

// PinnedAs implements feature.PinKeeper.
func (k *keeper) PinnedAs(tag content.Ref) (d content.Digest, asOf time.Time) {
	if k.records.Len() == 0 {
		return d, asOf
	}
	if x, _ := k.records.Get(feature.PinKey(feature.ManualOwner, tag)); !x.Undone && len(x.Value.Parts) > 0 {
		return x.Value.Parts[0].Digest, x.Value.Parts[0].AsOf
	}
	return d, asOf
}

// All implements feature.PinKeeper.
func (k *keeper) All(ctx context.Context) (all []feature.Pin, silent []string) {
	byKey, silent := k.heldAnywhere(ctx)
	for _, x := range k.records.All() {
		if x.Undone || k.isRestorable(feature.PinOf(x)) {
			byKey[x.Of] = x
		}
	}
	return slices.SortedFunc(maps.Values(byKey), func(a, b feature.Pin) int { return strings.Compare(a.Of, b.Of) }), silent
}

// Offer implements feature.PinKeeper. It removes no pin, but remembers the removals of those that are not there.
func (k *keeper) Offer(ctx context.Context, pins []feature.Pin) (wanted []feature.Pin, err error) {
	if len(pins) == 0 {
		return nil, nil
	}
	held, silent := k.heldAnywhere(ctx)
	if slices.Contains(silent, shared.TheBucket) || slices.ContainsFunc(silent, k.Cluster.IsThere) {
		return nil, fmt.Errorf("%s may have newer pins and rollbacks, but does not respond or runs an earlier version", strings.Join(silent, ", "))
	}
	for _, x := range pins {
		current, isHeld := held[x.Of]
		recorded, isRecorded := k.records.Get(x.Of)
		if isRecorded {
			current = recorded
		}
		switch {
		case x.Undone && !isHeld:
			_, _ = k.records.Merge(x) // an invalid one says nothing
		case x.Undone:
		case x.At.After(current.At), x.At.Equal(current.At) && !isHeld:
			wanted = append(wanted, x)
		}
	}
	return wanted, k.records.Save()
}
