package inflight

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const documentSize = 1 << 20

func readDocument(ctx context.Context) error {
	_, err := io.ReadAll(Reader(ctx, bytes.NewReader(make([]byte, documentSize)), false))
	return err
}

func TestSourceIsHeldToTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := NewBudget(documentSize, time.Second)
		ctx, fetch := budget.StartFetch(t.Context())
		defer fetch.Close()
		if err := readDocument(ctx); !errors.Is(err, ErrMustWait) || budget.Used() != 0 {
			t.Fatalf("beyond the budget: got %v with %d bytes charged, want ErrMustWait and none", err, budget.Used())
		}
		if err := Reserve(ctx, documentSize); err != nil {
			t.Fatalf("Reserve: got %v, want the memory that nobody else holds", err)
		}
		if err := readDocument(ctx); err != nil || budget.Used() < documentSize {
			t.Errorf("after Reserve: got %v with %d bytes charged, want the document read and charged", err, budget.Used())
		}
	})
}

func TestWaitingDownloadIsSeen(t *testing.T) {
	var slots SlotQueue
	defer AwaitSlot(slots.With(t.Context(), "hub.test", new(atomic.Int32)))()
	if !slots.Yield("hub.test") {
		t.Error("no download has to yield, want one to make way for the one that waits")
	}
}

func TestOtherContextsHaveNoLimit(t *testing.T) {
	AwaitSlot(t.Context())()
	if err := errors.Join(Reserve(t.Context(), 1<<40), readDocument(t.Context())); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}
