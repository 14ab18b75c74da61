package warm

import (
	"errors"
	"time"
)

// Stats has a Warmer's counters since its start.
type Stats struct {
	Fetched, Unchanged, Failed uint64    // numbers of images
	Last                       time.Time // when the last image was finished; zero if none was
}

// Stats returns the current counters.
func (w *Warmer) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stats
}

// count counts a finished image. It does not count one that was canceled, because that will be continued.
func (w *Warmer) count(e Event) {
	if errors.Is(e.Err, errStopped) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Last = time.Now()
	switch e.State {
	case Fetched:
		w.stats.Fetched++
	case Unchanged:
		w.stats.Unchanged++
	default:
		w.stats.Failed++
	}
}
