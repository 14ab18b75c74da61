package system

import "sync"

// Workers is a group of goroutines that do not begin before Start, so that their owner can finish its setup first. The zero value is ready.
type Workers struct {
	mu         sync.Mutex
	hasStarted bool
	queued     []func()
	running    sync.WaitGroup
}

// Go runs work in a goroutine, at the earliest when Start is called.
func (w *Workers) Go(work func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hasStarted {
		w.running.Go(work)
	} else {
		w.queued = append(w.queued, work)
	}
}

// Start runs the work that was added so far.
func (w *Workers) Start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, work := range w.queued {
		w.running.Go(work)
	}
	w.hasStarted, w.queued = true, nil
}

// Wait waits for the work that has begun.
func (w *Workers) Wait() { w.running.Wait() }
