package images

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestLargeIndex checks that a large index is built once, then renewed without making a request wait, and freed when nobody browses.
func TestLargeIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var builds atomic.Int64
		x := newTagIndex(func(context.Context) ([]*row, error) {
			time.Sleep(time.Second)
			return slices.Repeat([]*row{{}}, smallIndex+int(builds.Add(1))), nil
		}, false)
		go x.maintain(t.Context())
		for _, step := range []struct {
			pause   time.Duration
			version int
			waits   bool
		}{{0, 1, true}, {0, 1, false}, {indexReuse, 1, false}, {2 * time.Second, 2, false}, {2 * indexIdle, 3, true}} {
			time.Sleep(step.pause)
			began := time.Now()
			rows, err := x.rows(t.Context())
			if waited := time.Since(began) > 0; err != nil || len(rows)-smallIndex != step.version || waited != step.waits {
				t.Errorf("got version %d after %v (%v), want %+v", len(rows)-smallIndex, time.Since(began), err, step)
			}
		}
	})
}
