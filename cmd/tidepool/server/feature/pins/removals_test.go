package pins

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

func TestRecordsOfALargePurgeShrinkAfterADayAndEndAfterAMonth(t *testing.T) {
	s, ref := amid(t, "m1")
	now := time.Now()
	s.Now = func() time.Time { return now }
	r := s.removals
	var purges []purgeOrder
	drop := dropOrder{Repo: ref.Repository()}
	for i := range 10_000 {
		purges = append(purges, purgeOrder{Ref: ref.Tagged(fmt.Sprint(i))})
		for k := range 3 {
			drop.Digests = append(drop.Digests, content.Sum(fmt.Append(nil, i, k)))
		}
	}
	r.recordPurges(purges)
	for _, x := range packDrops([]dropOrder{drop}, now) {
		r.record(x)
	}
	began := now
	for _, want := range []struct {
		age                     time.Duration
		records, names, digests int
	}{{23 * time.Hour, 20, 10_000, 30_000}, {25 * time.Hour, 15, 10_000, maxOldDigests}, {removalTTL + time.Hour, 0, 0, 0}} {
		now = began.Add(want.age)
		if err := r.prune(); err != nil {
			t.Fatal(err)
		}
		names, digests := 0, 0
		for _, x := range r.records.All() {
			names, digests = names+len(x.Purged), digests+x.digestCount()
		}
		if r.records.Len() != want.records || r.handled.Len() != want.records || names != want.names || digests != want.digests {
			t.Errorf("%d records have %d names and %d digests, want %+v", r.records.Len(), names, digests, want)
		}
	}
}

func TestOnlyEventsWithoutARecordGetOne(t *testing.T) {
	s, ref := amid(t, "m1")
	at := time.Now()
	for i, e := range []membership.Event{
		{Kind: membership.Purged, Ref: ref, Body: []byte(isRecorded)},
		{Kind: membership.Purged, Ref: ref.Repository()},
		{Kind: membership.Dropped, Ref: ref.Repository(), Digests: []content.Digest{content.Sum(nil)}, Of: cache.PushOwner},
		{Kind: membership.Unpinned, Ref: ref, Of: cache.PushOwner},
	} {
		e.From, e.At = "m2", at.Add(time.Duration(i))
		for range 2 { // gossip repeats it after a restart
			s.removals.recordEvent(t.Context(), e)
		}
	}
	all := s.removals.records.All()
	if len(all) != 3 || len(all[2].Purged) != 1 || !all[1].Dropped[0].IsPushed || !all[0].Unpinned[0].UpTo.Equal(at.Add(3)) {
		t.Errorf("the records are %+v", all)
	}
	if sent := s.Cluster.Gossip.Stats().Events.Sent; sent != 0 {
		t.Errorf("%d events were sent again", sent)
	}
	s.removals.recordPurges([]purgeOrder{{Ref: ref}})
	if sent := s.Cluster.Gossip.Stats().Events.Sent; sent != 1 {
		t.Errorf("%d events were sent for a purge, want one for members of 1.7.0", sent)
	}
}

func TestRecordWithoutARepositoryIsRejected(t *testing.T) {
	x := removal{ID: "1", From: "m1", At: time.Now(), Purged: []content.Ref{content.Ref{Registry: "docker.io"}.Repository()}}
	if x.Check() == nil {
		t.Error("a record may purge a whole registry")
	}
}
