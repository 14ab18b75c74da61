package pins

import (
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// TestUnpinsCopies checks that an unpin at one member also removes copies that other members have pinned, and that such
// a copy is not pinned again.
func TestUnpinsCopies(t *testing.T) {
	w, ref := amid(t, "m0")
	clock := time.Now().Add(-time.Hour)
	now := func() time.Time {
		clock = clock.Add(time.Second)
		return clock
	}
	pin := func(owner string) cache.Pin {
		t.Helper()
		p := cache.Pin{Ref: ref, Owner: owner, At: now()}
		if err := w.Store.Pin(t.Context(), p); err != nil {
			t.Fatal(err)
		}
		return p
	}
	before := now()
	mine := pin(cluster.HeldFor("m1", feature.ManualOwner))
	rules := pin(cluster.HeldFor("m1", "rules"))
	if n, err := unpinOlder(w.Store, ref, before); n != 0 || err != nil || unpinnedSince(w.Store)(mine) {
		t.Errorf("as of a time before it was set: %d, %v", n, err)
	}
	if n, err := unpinOlder(w.Store, ref, now()); n != 1 || err != nil || !unpinnedSince(w.Store)(mine) || unpinnedSince(w.Store)(rules) {
		t.Errorf("%d, %v", n, err)
	}
	if left := w.Store.Pins(); len(left) != 1 || left[0].Owner != rules.Owner {
		t.Errorf("%+v", left)
	}
	own := pin("rules")
	w.applyUnpin(t.Context(), "m2", unpinning{own.Owner, ref, now()})
	if len(w.Store.Pins()) != 2 {
		t.Error("another member has unpinned what a rule of this one pins")
	}
	if _, err := (announcingStore{w.Store, nil}).Unpin(own.Owner, ref); err != nil {
		t.Fatal(err)
	}
	w.applyUnpin(t.Context(), "m2", unpinning{cluster.HeldFor("m2", "rules"), ref, now()})
	if len(w.Store.Pins()) != 1 {
		t.Error("a rule of m2 means it no longer, and the copy of what m1 pins is gone")
	}
	w.applyUnpin(t.Context(), "m1", unpinning{rules.Owner, ref, now()})
	if left := w.Store.Pins(); len(left) != 0 || !unpinnedSince(w.Store)(rules) {
		t.Errorf("no rule means it any more, and the copy stays: %+v", left)
	}
	if again := pin(feature.ManualOwner); unpinnedSince(w.Store)(again) {
		t.Error("a pin that was set later counts as removed")
	}
}

// TestRulesAnnounceUnpins checks that other members are told when a rule has removed a pin, and are not told if there
// was none.
func TestRulesAnnounceUnpins(t *testing.T) {
	w, ref := amid(t, "m1")
	store := w.Store
	if err := store.Pin(t.Context(), cache.Pin{Ref: ref, Owner: "rules"}); err != nil {
		t.Fatal(err)
	}
	rules := announcingStore{store, w.removals}
	for _, was := range []bool{true, false} {
		if ok, err := rules.Unpin("rules", ref); ok != was || err != nil {
			t.Errorf("%t, %v", ok, err)
		}
		if told := w.removals.records.Len(); told != 1 {
			t.Errorf("%d were told", told)
		}
	}
}
