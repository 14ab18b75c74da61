package fetch

import (
	"context"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/inflight"
)

const (
	// requestMemory is what a request to a registry takes besides its content: goroutine stacks, and a connection with its buffers.
	requestMemory = 128 << 10
	// longestTurn keeps requests that hang from blocking those behind them.
	longestTurn = 5 * time.Second
)

// turns spreads a burst of requests for documents over time, so that their overhead stays within one share of the memory limit. Each
// registry has its own queue, so that a slow one delays no other.
type turns struct {
	size int64 // of each queue: how many of its requests run at a time

	mu     sync.Mutex
	queues map[string]*turnQueue // of the registries that have requests
}

type turnQueue struct {
	running chan struct{}
	users   int // that run or wait
}

func newTurns() *turns {
	return &turns{size: inflight.Share() / requestMemory, queues: map[string]*turnQueue{}}
}

// take waits for a turn, which lasts until end is called, or for longestTurn.
func (t *turns) take(ctx context.Context, registry string) (end func(), err error) {
	queue := t.join(registry)
	select {
	case queue.running <- struct{}{}:
	case <-ctx.Done():
		t.leave(registry)
		return nil, context.Cause(ctx)
	}
	release := func() {
		<-queue.running
		t.leave(registry)
	}
	timer := time.AfterFunc(longestTurn, release)
	return func() {
		if timer.Stop() {
			release()
		}
	}, nil
}

func (t *turns) join(registry string) *turnQueue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues[registry] == nil {
		t.queues[registry] = &turnQueue{running: make(chan struct{}, t.size)}
	}
	t.queues[registry].users++
	return t.queues[registry]
}

func (t *turns) leave(registry string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	queue := t.queues[registry]
	queue.users--
	if queue.users == 0 {
		delete(t.queues, registry)
	}
}
