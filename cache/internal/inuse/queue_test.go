package inuse

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

var queuedImage = Ref{Registry: "registry.test", Repo: "app"}

func delayOf(q *queue, key Ref) time.Duration {
	batches, wait := q.due([]Ref{key})
	if len(batches) > 0 {
		return 0
	}
	return wait
}

func TestQueueBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		want := func(after string, longest time.Duration) {
			t.Helper()
			if got := delayOf(q, queuedImage); got > longest || got < longest*3/4 {
				t.Fatalf("after %s, the key is due in %v, want %v or up to a quarter less", after, got, longest)
			}
		}
		q.Add(queuedImage, time.Minute)
		q.RetrySoon(queuedImage)
		want("RetrySoon without a failure", time.Minute)
		for failures := range 100 {
			q.Fail(queuedImage, time.Minute, time.Hour)
			want(fmt.Sprintf("%d failures", failures+1), min(time.Minute<<min(failures, 6), time.Hour))
			q.RetrySoon(queuedImage)
			want("RetrySoon", quietTime)
			q.Postpone(queuedImage, time.Second)
			want("Postpone", time.Second)
		}
		q.Add(queuedImage, 0)
		q.Fail(queuedImage, time.Minute, time.Hour)
		want("Add and one failure", time.Minute)
		q.Forget(queuedImage)
		want("Forget", 0)
	})
}

func TestQueueKeepsWhatIsAddedDuringItsOwnWork(t *testing.T) {
	for _, x := range []struct{ isAdded, succeeds bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		q := newQueue()
		q.Add(queuedImage, 0)
		q.Try(queuedImage, time.Hour, time.Hour, func(int) bool {
			if x.isAdded {
				q.Add(queuedImage, 0)
			}
			return x.succeeds
		})
		if got, want := len(q.Keys()) > 0, x.isAdded || !x.succeeds; got != want {
			t.Errorf("%+v: the key is queued: %t, want %t", x, got, want)
		}
		if got, want := delayOf(q, queuedImage) > 0, !x.isAdded && !x.succeeds; got != want {
			t.Errorf("%+v: the key has to wait: %t, want %t", x, got, want)
		}
	}
}

func TestSlowRegistryDelaysOnlyItsOwnWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		q.Add(Ref{Registry: "slow.test", Repo: "first"}, 0)
		q.Add(Ref{Registry: "slow.test", Repo: "second"}, time.Minute)
		q.Add(queuedImage, 2*time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		var mu sync.Mutex
		var got []string
		q.Run(ctx, q.Keys, func(ctx context.Context, batch []Ref) {
			mu.Lock()
			got = append(got, fmt.Sprint(batch[0].Repo, " ", time.Since(began)))
			mu.Unlock()
			if batch[0].Registry == "slow.test" {
				_ = system.Sleep(ctx, 10*time.Minute)
			}
			q.Forget(batch...)
		})
		if want := []string{"first 0s", "app 2m0s", "second 10m1s"}; !slices.Equal(got, want) {
			t.Errorf("the work began at %q, want %q", got, want)
		}
	})
}
