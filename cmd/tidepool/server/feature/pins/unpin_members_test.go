package pins

import (
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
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
	w.heardUnpin(t.Context(), membership.Event{Kind: membership.Unpinned, From: "m2", At: now(), Ref: ref, Of: own.Owner})
	if len(w.Store.Pins()) != 2 {
		t.Error("another member has unpinned what a rule of this one pins")
	}
	if _, err := (announcingStore{w.Store, nil}).Unpin(own.Owner, ref); err != nil {
		t.Fatal(err)
	}
	w.heardUnpin(t.Context(), membership.Event{Kind: membership.Unpinned, From: "m2", At: now(), Ref: ref, Of: cluster.HeldFor("m2", "rules")})
	if len(w.Store.Pins()) != 1 {
		t.Error("a rule of m2 means it no longer, and the copy of what m1 pins is gone")
	}
	w.heardUnpin(t.Context(), membership.Event{Kind: membership.Unpinned, From: "m1", At: now(), Ref: ref, Of: rules.Owner})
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
	members, err := membership.Join(t.Context(), membership.Options{Name: "m1", Bind: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer members.Close()
	store, err := cache.New(t.Context(), nil, cache.Options{Dir: t.TempDir(), ScrubRate: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	ref := cache.Ref{Registry: "docker.io", Repo: repo, Kind: cache.KindManifest, Tag: "1"}
	if err := store.Pin(t.Context(), cache.Pin{Ref: ref, Owner: "rules"}); err != nil {
		t.Fatal(err)
	}
	rules := announcingStore{store, &node.Node{Name: "m1", Gossip: members}}
	for _, was := range []bool{true, false} {
		if ok, err := rules.Unpin("rules", ref); ok != was || err != nil {
			t.Errorf("%t, %v", ok, err)
		}
		if told := members.Stats().Events.Sent; told != 1 {
			t.Errorf("%d were told", told)
		}
	}
}
