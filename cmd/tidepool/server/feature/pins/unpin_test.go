package pins

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

const repo = "library/app"

// amid returns an image, and the feature at the member self, in a cluster where only m1 is up.
func amid(t *testing.T, self string) (*service, cache.Ref) {
	t.Helper()
	members, err := membership.Join(t.Context(), membership.Options{Name: "m1", Bind: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	store, err := cache.New(t.Context(), nil, cache.Options{Dir: t.TempDir(), ScrubRate: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := members.Close(); err != nil {
			t.Error(err)
		}
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	c := &node.Node{Name: self, Gossip: members, Router: &cluster.Router{Remotes: new(cluster.Remotes)}}
	live := func() *feature.Live { return new(feature.Live) }
	s := &service{Host: &feature.Host{Store: store, Cluster: c, Now: time.Now, Live: live, Timing: shared.Timing{}.WithDefaults()}, log: zap.NewNop()}
	lists := shared.NewLists(t.Context(), c, s.Timing, s.log)
	lists.Start()
	t.Cleanup(lists.Close)
	s.keeper = &keeper{Host: s.Host, records: lists.OpenStatements(t.TempDir(), time.Now, shared.Options[feature.Pin]{Name: feature.PinsList})}
	s.Lists = lists
	s.removals = openRemovals(s.Host, t.TempDir(), s.log)
	return s, cache.Ref{Registry: "docker.io", Repo: repo, Kind: cache.KindManifest, Tag: "1"}
}

// TestUnpinCopiesOfRules checks that unpin removes pins that were made by hand, and copies for rules of members that
// are gone. It keeps the pin of a rule of a member that is present, and the answer names that member.
func TestUnpinCopiesOfRules(t *testing.T) {
	w, ref := amid(t, "m1")
	places := []cache.Ref{ref}
	pin := func(owner string) {
		t.Helper()
		if err := w.Store.Pin(t.Context(), cache.Pin{Ref: ref, Owner: owner}); err != nil {
			t.Fatal(err)
		}
	}
	unpin := func() (one UnpinnedImage, err error) {
		t.Helper()
		pins, silent := w.pinnedIn(t.Context(), []lookedUp{{places: places}}, false)
		if len(silent) > 0 {
			t.Error(silent)
		}
		return one, w.unpin(&one, places, pins[0], silent)
	}
	if _, err := unpin(); err == nil || !strings.Contains(err.Error(), "not pinned") {
		t.Errorf("of nothing: %v", err)
	}
	pin("rules")
	if _, err := unpin(); err == nil || !strings.Contains(err.Error(), "a rule of m1") {
		t.Errorf("of a rule's: %v", err)
	}
	gone := cluster.HeldFor("m9", "rules")
	pin(gone)
	pin(cluster.HeldFor("m8", feature.ManualOwner))
	if err := w.pinnedError([]cluster.PinnedAt{{Ref: ref, Owner: gone, Member: "m2"}}, false); err == nil ||
		!strings.Contains(err.Error(), "m9, which is gone: unpin it first") {
		t.Error(err)
	}
	one, err := unpin()
	if err != nil || !one.Unpinned || strings.Join(one.Gone, " ") != "m9" || strings.Join(one.Rules, " ") != "m1" || strings.Join(one.At, " ") != "m1" {
		t.Errorf("%+v, %v", one, err)
	}
	if left := w.Store.Pins(); len(left) != 1 || left[0].Owner != "rules" {
		t.Errorf("left are %+v", left)
	}
	if again := (cache.Pin{Ref: ref, Owner: gone, At: time.Now().Add(-time.Hour)}); !unpinnedSince(w.Store)(again) {
		t.Error("the copy would be taken again from who keeps another")
	}
	// One that was missing, or away, is told of its own rule's copies.
	before := w.Store.Pins()[0].At
	w.applyUnpin(t.Context(), "m2", unpinning{cluster.HeldFor("m1", "rules"), ref, time.Now().Add(time.Minute)})
	if left := w.Store.Pins(); len(left) != 1 || left[0].At.Sub(before) < time.Minute {
		t.Errorf("set at %v, and now %+v: the others would not take it again", before, left)
	}
}

// TestUnpinWithoutAnswer checks that a member that does not say what it has pinned is told about the unpin, and that
// the error names it.
func TestUnpinWithoutAnswer(t *testing.T) {
	w, ref := amid(t, "m1")
	var one UnpinnedImage
	err := w.unpin(&one, []cache.Ref{ref}, nil, []string{"m3"})
	if err == nil || !strings.Contains(err.Error(), "m3 did not respond") || w.removals.records.Len() != 1 {
		t.Errorf("%v, %d told", err, w.removals.records.Len())
	}
}

// TestUnpinAfterMemberLeft checks a pin that a rule of another member has made there, if that member has left since it
// reported the pin. This member has a rule with the same name, whose pin must stay.
func TestUnpinAfterMemberLeft(t *testing.T) {
	w, ref := amid(t, "m1")
	if err := w.Store.Pin(t.Context(), cache.Pin{Ref: ref, Owner: "rules"}); err != nil {
		t.Fatal(err)
	}
	its := []cluster.PinnedAt{{Ref: ref, Owner: "rules", Member: "m5"}}
	var one UnpinnedImage
	if err := w.unpin(&one, []cache.Ref{ref}, its, nil); err == nil || !strings.Contains(err.Error(), "a rule of m5") || len(w.Store.Pins()) != 1 {
		t.Errorf("%v, %+v, left are %+v", err, one, w.Store.Pins())
	}
	if err := w.pinnedError(its, false); err == nil || !strings.Contains(err.Error(), "by a rule of m5") {
		t.Error(err)
	}
}

// TestPurgePushedInCluster checks that a member says of a pushed image what a single server says, and not that a rule pins it.
func TestPurgePushedInCluster(t *testing.T) {
	w, ref := amid(t, "m1")
	for owner, advice := range map[string]string{cache.PushOwner: "was pushed or imported", cache.HeldOwner: "tidepool tag --release"} {
		err := w.pinnedError([]cluster.PinnedAt{{Ref: ref, Owner: owner, Member: "m2"}}, false)
		if err == nil || !strings.Contains(err.Error(), advice) || strings.Contains(err.Error(), "rule") {
			t.Errorf("%s: %v", owner, err)
		}
	}
	if err := w.pinnedError([]cluster.PinnedAt{{Ref: ref, Owner: cache.UnusedOwner, Member: "m2"}}, false); err != nil {
		t.Errorf("a deleted image cannot be purged: %v", err)
	}
}
