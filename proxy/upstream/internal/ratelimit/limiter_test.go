package ratelimit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/share"
)

func newLimiter(rate Rate) *Limiter {
	return New(rate, &share.Policy{Registry: "reg.test", Log: zap.NewNop()})
}

// within returns a request whose client waits for so long.
func within(patience time.Duration) Request {
	return Request{Since: time.Now(), Deadline: time.Now().Add(patience)}
}

func mustWait(ctx context.Context, t *testing.T, l *Limiter) (sent time.Time) {
	t.Helper()
	sent, err := l.Wait(ctx, within(time.Hour))
	if err != nil {
		t.Errorf("got %v, want the request to be sent within an hour", err)
	}
	return sent
}

func TestConfiguredRateHoldsInEveryWindow(t *testing.T) {
	for members, perWindow := range map[int]int{1: 10, 2: 5, 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			l := newLimiter(Rate{10, time.Second})
			l.Divide(members)
			sent := make([]time.Time, 50)
			var all sync.WaitGroup
			for i := range sent {
				all.Go(func() { sent[i] = mustWait(t.Context(), t, l) })
			}
			all.Wait()
			slices.SortFunc(sent, time.Time.Compare)
			for i := perWindow; i < len(sent); i++ {
				if gap := sent[i].Sub(sent[i-perWindow]); gap < time.Second || gap > 1100*time.Millisecond {
					t.Fatalf("among %d members, %d requests took %v, want just over a second", members, perWindow+1, gap)
				}
			}
		})
	}
}

func TestWaitersThatWillExpireCauseNoRefusal(t *testing.T) {
	for patience, want := range map[time.Duration]error{4 * time.Second: nil, 3 * time.Second: content.ErrLimited} {
		synctest.Test(t, func(t *testing.T) {
			l := newLimiter(Rate{1, time.Second})
			mustWait(t.Context(), t, l)
			var all sync.WaitGroup
			defer all.Wait()
			earlier := Request{Since: time.Now().Add(-time.Second), Deadline: time.Now().Add(time.Hour)}
			for _, req := range []Request{within(1500 * time.Millisecond), within(2500 * time.Millisecond), earlier, earlier} {
				all.Go(func() { _, _ = l.Wait(t.Context(), req) })
				synctest.Wait()
			}
			if _, err := l.Wait(t.Context(), within(patience)); !errors.Is(err, want) {
				t.Errorf("third in line at one request a second, with %v to wait: got %v, want %v", patience, err, want)
			}
		})
	}
}

func TestThrottledRequestWaitsOnlyIfItCanMeetItsDeadline(t *testing.T) {
	for pause, want := range map[time.Duration]error{5 * time.Second: nil, time.Hour: content.ErrLimited} {
		synctest.Test(t, func(t *testing.T) {
			l := newLimiter(Rate{})
			began := time.Now()
			l.Throttled(mustWait(t.Context(), t, l), began.Add(pause))
			_, err := l.Wait(t.Context(), within(12*time.Second))
			took := time.Since(began)
			limit, isLimit := errors.AsType[*content.LimitedError](err)
			switch {
			case !errors.Is(err, want):
				t.Errorf("with a pause of %v got %v, want %v", pause, err, want)
			case isLimit && (took > 0 || limit.Until.Before(began.Add(pause))):
				t.Errorf("refused after %v until %v, want an immediate refusal until the pause ends", took, limit.Until)
			case !isLimit && (took < pause || took > pause*6/5):
				t.Errorf("sent after %v, want %v plus jitter", took, pause)
			}
		})
	}
}

func TestLongerPauseReleasesWaitersImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(Rate{})
		l.Pause(time.Now().Add(5 * time.Second))
		time.AfterFunc(time.Second, func() { l.Pause(time.Now().Add(time.Hour)) })
		began := time.Now()
		if _, err := l.Wait(t.Context(), within(12*time.Second)); !errors.Is(err, content.ErrLimited) || time.Since(began) != time.Second {
			t.Errorf("got %v after %v, want a refusal after a second", err, time.Since(began))
		}
	})
}

func TestClientsGoBeforeBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(Rate{1, time.Second})
		mustWait(t.Context(), t, l)
		background := make(chan time.Time)
		go func() { background <- mustWait(content.WithUrgency(t.Context(), content.Warming), t, l) }()
		time.Sleep(time.Millisecond)
		if client := mustWait(t.Context(), t, l); !client.Before(<-background) {
			t.Error("prefetching was sent first, want the client's later request to overtake it")
		}
	})
}

func TestRateIsLearnedFromRepeatedThrottlingAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(Rate{})
		for round := range 2 {
			for range 50 {
				time.Sleep(100 * time.Millisecond)
				l.Succeeded(mustWait(t.Context(), t, l))
			}
			l.Throttled(mustWait(t.Context(), t, l), time.Time{})
			rate, _ := l.Status()
			if isLearned := rate.Requests > 0; isLearned != (round == 1) || rate.Requests > 600 {
				t.Fatalf("the rate after %d refusals is %+v, want one below ten a second only after the second", round+1, rate)
			}
		}
		if l.Scarcity() != content.Exhausted {
			t.Error("a learned rate has headroom, want none")
		}
		time.Sleep(time.Hour)
		if rate, _ := l.Status(); rate != (Rate{}) || l.Scarcity() == content.Exhausted {
			t.Errorf("an hour later the rate is %+v, want no limit", rate)
		}
	})
}

func TestOneClientLeavesHalfOfTheRateToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(Rate{10, time.Hour})
		l.policy.See(fair.Client{Name: "user:bob"}, time.Now())
		req := within(time.Second)
		req.Client.Name = "user:ann"
		var err error
		sent := -1
		for ; err == nil; sent++ {
			_, err = l.Wait(t.Context(), req)
		}
		if limit, ok := errors.AsType[*content.LimitedError](err); !ok || !limit.Personal || sent != 5 {
			t.Errorf("got %v after %d requests, want a personal limit after 5", err, sent)
		}
		req.IsShared = true
		if _, err := l.Wait(t.Context(), req); err != nil {
			t.Errorf("got %v for a download, want it to pass because others may be reading it", err)
		}
	})
}

func TestRestoredLimiterContinuesTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := newLimiter(Rate{3, time.Minute})
		began := time.Now()
		for range 3 {
			mustWait(t.Context(), t, old)
		}
		l := newLimiter(Rate{3, time.Minute})
		l.Restore(old.Snapshot(), time.Hour)
		if waited := mustWait(t.Context(), t, l).Sub(began); waited < time.Minute {
			t.Errorf("the next process sent after %v, want a minute", waited)
		}
	})
}
