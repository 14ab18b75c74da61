package inflight

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

// TestBudgetHoldsWhateverClientsDo runs transfers that finish, stall, leave or grow in steps.
func TestBudgetHoldsWhateverClientsDo(t *testing.T) {
	const limit, largest = 16 * mib, 8 * mib
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			b := NewBudget(limit, time.Second)
			var all sync.WaitGroup
			for i := range uint64(200) {
				all.Go(func() {
					random := rand.New(rand.NewPCG(seed, i))
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(60))*time.Second)
					defer cancel()
					lease := b.NewLease(cancel)
					defer lease.Release()
					for range 1 + random.IntN(4) {
						if lease.Grow(ctx, 1+random.Int64N(largest/4)) != nil {
							return
						}
						if used := b.Used(); used > limit+2*largest {
							t.Errorf("seed %d: %d MiB are in use, want at most the budget and two transfers", seed, used/mib)
						}
						time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond)
						lease.Touch()
					}
					if random.IntN(3) == 0 {
						<-ctx.Done()
					}
				})
			}
			all.Wait()
			if b.Used() != 0 || len(b.queue) > 0 {
				t.Errorf("seed %d: %d bytes and %d waiters are left, want none", seed, b.Used(), len(b.queue))
			}
		})
	}
}

func TestStalledTransfersGiveWayFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(3*mib, time.Second)
		var stalled *Lease
		stalled = b.NewLease(func() { stalled.Release() })
		busy := b.NewLease(func() { t.Error("a transfer that makes progress was reclaimed") })
		busy.Charge(2 * mib)
		stalled.Charge(2 * mib)
		time.Sleep(time.Minute)
		if b.Used() != 4*mib {
			t.Error("want nothing reclaimed while nobody waits")
		}
		busy.Touch()
		if err := b.NewLease(nil).Grow(t.Context(), mib); err != nil || b.Used() != 3*mib {
			t.Errorf("%d bytes are in use (%v), want the stalled transfer's memory to be passed on", b.Used(), err)
		}
	})
}

func TestSmallRequestsOvertakeLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(mib, time.Second)
		first := b.NewLease(nil)
		first.Charge(2 * mib)
		granted := make(chan int64, 2)
		for _, size := range []int64{4 * mib, mib / 4} {
			go func() {
				lease := b.NewLease(nil)
				defer lease.Release()
				if lease.Grow(t.Context(), size) == nil {
					granted <- size
				}
			}()
			synctest.Wait()
		}
		if next := b.queue[0].wanted; next != mib/4 {
			t.Errorf("the request for %d bytes is next, want the small one", next)
		}
		first.Release()
		if sum := <-granted + <-granted; sum != 4*mib+mib/4 {
			t.Errorf("%d bytes were granted, want both requests, although one is larger than the budget", sum)
		}
	})
}

func TestRequestFailsOnlyAfterWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(mib, time.Second)
		busy := b.NewLease(func() { t.Error("a transfer that makes progress was reclaimed") })
		busy.Charge(2 * mib)
		result := make(chan error, 1)
		go func() { result <- b.NewLease(nil).Grow(t.Context(), mib) }()
		began := time.Now()
		for len(result) == 0 {
			time.Sleep(100 * time.Millisecond)
			busy.Touch()
		}
		if err := <-result; !errors.Is(err, ErrExhausted) || time.Since(began) < MaxWait {
			t.Errorf("got %v after %v, want ErrExhausted after %v", err, time.Since(began), MaxWait)
		}
	})
}

func TestSharedDocumentIsChargedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(mib, time.Second)
		data := make([]byte, 2*mib)
		var aborted atomic.Int32
		holds := make([]*Hold, 100)
		for i := range holds {
			holds[i] = b.Hold(data, func() {
				aborted.Add(1)
				holds[i].Release()
			})
		}
		if b.Used() != 2*mib {
			t.Errorf("%d bytes are charged, want %d", b.Used(), 2*mib)
		}
		if err := b.NewLease(nil).Grow(t.Context(), 1); err != nil || aborted.Load() != 100 {
			t.Errorf("%d stalled clients were aborted (%v), want all 100", aborted.Load(), err)
		}
	})
}

func TestFetchIsChargedForWhatArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(mib, time.Second)
		read := func(size int) (context.Context, error) {
			ctx, fetch := b.StartFetch(t.Context())
			_, err := io.ReadAll(fetch.Reader(ctx, bytes.NewReader(make([]byte, size)), false))
			return ctx, err
		}
		slow, err := read(Free + mib/4 + 1)
		if want := int64(mib/4+1) * Overhead; err != nil || b.Used() != want {
			t.Fatalf("%d bytes are charged (%v), want %d", b.Used(), err, want)
		}
		if _, err := read(Free); err != nil {
			t.Errorf("a small manifest got %v, want it to need no budget", err)
		}
		if _, err := read(mib); !errors.Is(err, ErrMustWait) {
			t.Errorf("a large manifest got %v, want ErrMustWait", err)
		}
		ctx, fetch := b.StartFetch(t.Context())
		_ = fetch.Reserve(ctx, mib) // nobody releases the slow one here
		if !errors.Is(context.Cause(slow), ErrExhausted) {
			t.Errorf("the stalled request has ended with %v, want ErrExhausted", context.Cause(slow))
		}
	})
}
