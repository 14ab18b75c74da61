package ratelimit

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func steady(rate int64) func(time.Time) int64 { return func(time.Time) int64 { return rate } }

// pull takes pieces from a line until ctx ends and counts what came.
func pull(ctx context.Context, l *Bandwidth, piece int, came *atomic.Int64) {
	for {
		came.Add(int64(piece))
		if l.Wait(ctx, piece) != nil {
			return
		}
	}
}

// TestLine: all together get what there is, to a hundredth.
func TestLine(t *testing.T) {
	for _, n := range []int{1, 50} {
		synctest.Test(t, func(t *testing.T) {
			const rate, seconds = 20_000_000, 30
			l := NewBandwidth(steady(rate))
			ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
			defer cancel()
			var came atomic.Int64
			for range n {
				go pull(ctx, l, 128<<10, &came)
			}
			<-ctx.Done()
			synctest.Wait()
			if got := came.Load() - int64(n)*128<<10; got < rate*seconds*99/100 || got > rate*seconds*1005/1000 {
				t.Errorf("%d downloads: %d bytes in %d s", n, got, seconds)
			}
		})
	}
}

// TestUrgentFirst: a client that comes while the line is busy with less urgent objects has nearly all of it at once.
func TestUrgentFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 20_000_000
		l := NewBandwidth(steady(rate))
		var warmed, pulled, repaired atomic.Int64
		ctx, cancel := context.WithCancel(t.Context())
		for range 20 {
			go pull(content.WithUrgency(ctx, content.Warming), l, 512<<10, &warmed)
			go pull(content.WithUrgency(ctx, content.Repair), l, 512<<10, &repaired)
		}
		time.Sleep(10 * time.Second)
		if got := repaired.Load(); got > 20*512<<10 {
			t.Errorf("%d bytes of repair before the warming", got)
		}
		client, leave := context.WithTimeout(ctx, time.Second)
		defer leave()
		before := warmed.Load()
		go pull(client, l, 512<<10, &pulled)
		<-client.Done()
		synctest.Wait()
		if got := pulled.Load(); got < rate*9/10 {
			t.Errorf("the client had %d of %d bytes in its first second, warming %d", got, rate, warmed.Load()-before)
		}
		time.Sleep(10 * time.Second)
		if got := warmed.Load() - before; got < rate*9 {
			t.Errorf("warming had %d bytes in the ten seconds after", got)
		}
		cancel()
		synctest.Wait()
	})
}

// TestLineByTheHour: the rate may change while somebody waits, and end.
func TestLineByTheHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		night := time.Now().Add(time.Hour)
		l := NewBandwidth(func(now time.Time) int64 {
			if now.Before(night) {
				return 10
			}
			return 0
		})
		for range 100 {
			go func() { _ = l.Wait(t.Context(), 1<<20) }()
		}
		time.Sleep(time.Hour + 2*time.Second)
		began := time.Now()
		if err := l.Wait(t.Context(), 1<<30); err != nil || time.Since(began) > 0 {
			t.Errorf("waited %v, %v", time.Since(began), err)
		}
		synctest.Wait()
		if len(l.waiting) > 0 {
			t.Errorf("%d still wait", len(l.waiting))
		}
	})
}

// TestLineLeft: who has lost patience holds up nobody.
func TestLineLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewBandwidth(steady(1000))
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New("no patience"))
		defer cancel()
		_ = l.Wait(ctx, 1000)
		if err := l.Wait(ctx, 1000); err == nil || err.Error() != "no patience" {
			t.Errorf("%v", err)
		}
		began := time.Now()
		if err := l.Wait(t.Context(), 1); err != nil || time.Since(began) > 2*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
	if err := NewBandwidth(steady(0)).Wait(t.Context(), math.MaxInt); err != nil {
		t.Error(err)
	}
}
