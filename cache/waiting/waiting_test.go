package waiting

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// waits are the two ways to wait for shared work that takes a given time. Each counts how often the work starts.
var waits = map[string]func(t *testing.T, takes time.Duration, starts *atomic.Int32) func(context.Context) error{
	"group": func(t *testing.T, takes time.Duration, starts *atomic.Int32) func(context.Context) error {
		g := new(Group[int, int])
		t.Cleanup(g.Close)
		return func(ctx context.Context) error {
			_, _, err := g.Do(ctx, 0, 0, func(ctx context.Context) (int, error) {
				starts.Add(1)
				return 0, await(ctx, time.Now(), takes)
			})
			return err
		}
	},
	"channel": func(_ *testing.T, takes time.Duration, starts *atomic.Int32) func(context.Context) error {
		began := time.Now()
		starts.Add(1)
		return func(ctx context.Context) error { return await(ctx, began, takes) }
	},
}

func await(ctx context.Context, began time.Time, takes time.Duration) error {
	select {
	case <-time.After(time.Until(began.Add(takes))):
		return nil
	case <-Overdue(ctx, began):
		return GiveUp(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestRequestWaitsOnlyIfAnOutageWouldLeaveItWithoutAnAnswer(t *testing.T) {
	const slow = time.Minute
	unchanged := func(_ context.Context, err error) error { return err }
	for name, c := range map[string]struct {
		fallback   func(context.Context, error) error
		deadline   time.Duration
		want       error
		after      time.Duration
		hasExpired bool
	}{
		"no fallback":      {fallback: unchanged, after: slow},
		"stored content":   {fallback: func(context.Context, error) error { return nil }, after: Limit},
		"a remembered 404": {fallback: func(context.Context, error) error { return content.ErrNotFound }, want: content.ErrNotFound, after: Limit},
		"another error":    {fallback: func(context.Context, error) error { return content.ErrUnsigned }, after: slow},
		"a committed error": {
			fallback: func(ctx context.Context, err error) error {
				Commit(ctx)
				return err
			},
			want: ErrOverdue, after: Limit,
		},
		"a deadline":        {fallback: unchanged, deadline: 25 * time.Second, want: ErrOverdue, after: 25 * time.Second, hasExpired: true},
		"an early deadline": {fallback: unchanged, deadline: 5 * time.Second, want: ErrOverdue, after: 5 * time.Second, hasExpired: true},
	} {
		for way, newWait := range waits {
			t.Run(name+"/"+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var starts atomic.Int32
					wait := newWait(t, slow, &starts)
					began := time.Now()
					var scope Scope
					if c.deadline > 0 {
						scope.Until = began.Add(c.deadline)
					}
					err := scope.Answer(t.Context(), func(ctx context.Context) error {
						if err := Answer(ctx, wait); err != nil { // the inner call must leave the second pass to the outer one
							return c.fallback(ctx, err)
						}
						return nil
					})
					if took := time.Since(began); !errors.Is(err, c.want) || took != c.after {
						t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.after)
					}
					if got := scope.HasExpired(err); got != c.hasExpired {
						t.Errorf("HasExpired is %v, want %v", got, c.hasExpired)
					}
					if c.after < slow {
						if err := wait(&scope); err != nil || time.Since(began) != slow {
							t.Errorf("after the request, a wait returned %v at %v, want the result at %v", err, time.Since(began), slow)
						}
					}
					if starts.Load() != 1 {
						t.Errorf("the work started %d times, want once", starts.Load())
					}
				})
			})
		}
	}
}

func TestBriefWaitLeadsToNoSecondPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[int, int]
		defer g.Close()
		passes := 0
		err := Answer(t.Context(), func(ctx context.Context) error {
			passes++
			_, _, err := g.Do(ctx, 0, time.Second, func(ctx context.Context) (int, error) { return 0, await(ctx, time.Now(), time.Minute) })
			return err
		})
		if !errors.Is(err, ErrOverdue) || passes != 1 {
			t.Errorf("got %v after %d passes, want ErrOverdue after one", err, passes)
		}
	})
}
