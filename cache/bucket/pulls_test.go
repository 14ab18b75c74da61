package bucket

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

func keeping(period time.Duration) *uploads { return &uploads{rule: hosted.PushRule{Keep: period}} }

func wantTagsAfterCollection(t *testing.T, storage *fake, b *Bucket, local hosted.Local, want string) {
	t.Helper()
	if err := collectOnce(t.Context(), b, local); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(storage.keys(inApp + "tags/")); got != want {
		t.Errorf("the tags are %s, want %s", got, want)
	}
}

func TestShortenedRuleKnowsEarlierPulls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		storage := newFake()
		b := open(t, storage)
		mustPush(t, b, "daily", "daily")
		mustPush(t, b, "idle", "idle")
		for range 10 {
			b.MarkPulled(tagged("daily"), "", keeping(90*day))
			time.Sleep(day)
		}
		wantTagsAfterCollection(t, storage, b, keeping(7*day), "[daily]")
		if since := b.PullsMissingBefore(); !since.IsZero() {
			t.Errorf("a new bucket lacks the pulls before %v, want none missing", since)
		}
	})
}

func TestTagsFromBeforeTheRecordsOfPullsGetAWholePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFake()
		b := open(t, storage)
		mustPush(t, b, "old", "old")
		if err := b.delete(t.Context(), b.pullsSinceKey()); err != nil { // 1.8.0 has none
			t.Fatal(err)
		}
		time.Sleep(100 * time.Hour)
		b, upgraded := open(t, storage), time.Now()
		wantTagsAfterCollection(t, storage, b, keeping(10*time.Hour), "[old]")
		if since := b.PullsMissingBefore(); !since.Equal(upgraded) {
			t.Errorf("pulls are missing before %v, want %v", since, upgraded)
		}
		time.Sleep(9 * time.Hour)
		wantTagsAfterCollection(t, storage, b, keeping(10*time.Hour), "[old]")
		time.Sleep(2 * time.Hour)
		wantTagsAfterCollection(t, storage, b, keeping(10*time.Hour), "[]")
	})
}

func TestTagThatIsPulledDuringGarbageCollectionStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := &metered{fake: newFake()}
		b := open(t, storage)
		pulled := []content.Ref{tagged("by-tag"), app.At(mustPush(t, b, "by-digest", "by digest"))}
		mustPush(t, b, "by-tag", "by tag")
		mustPush(t, b, "idle", "idle")
		time.Sleep(2 * time.Hour)
		storage.onDeletion = func([]string) {
			for _, name := range pulled {
				b.MarkPulled(name, "", keeping(time.Hour))
			}
			time.Sleep(time.Second)
		}
		wantTagsAfterCollection(t, storage.fake, b, keeping(time.Hour), "[by-digest by-tag]")
	})
}
