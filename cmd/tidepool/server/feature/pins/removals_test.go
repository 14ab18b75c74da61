package pins

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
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

func TestRecordWithoutARepositoryIsRejected(t *testing.T) {
	x := removal{ID: "1", From: "m1", At: time.Now(), Purged: []content.Ref{content.Ref{Registry: "docker.io"}.Repository()}}
	if x.Check() == nil {
		t.Error("a record may purge a whole registry")
	}
}
