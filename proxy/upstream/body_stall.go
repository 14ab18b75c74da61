package upstream

import (
	"errors"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/merge"
)

// A body that stalls is requested again, which cures a dead connection. It does not cure a server that pauses, for example to scan the file.
// So a body is waited for, up to the upstream's limit, if it cannot be resumed or has already stalled at the same byte.

var errStalled = errors.New("the body has stalled")

// stalls says where a body is waited for.
type stalls struct {
	isEverywhere bool
	at           int64 // where the last request for this blob stalled; -1: none did
}

// lastStall is where and when a blob has stalled.
type lastStall struct {
	pos  int64
	when time.Time
}

func stallsOf(r *response) stalls {
	ignoresRange := r.asked.off > 0 && r.StatusCode != http.StatusPartialContent
	hasNoRanges := r.asked.blob && (ignoresRange || r.Header.Get("Accept-Ranges") == "none")
	s := stalls{isEverywhere: hasNoRanges || r.asked.hasStalled, at: -1}
	g := &r.at.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if last := g.stalled[r.asked.tail]; time.Since(last.when) < recently {
		s.at = last.pos
	}
	return s
}

func (b *body) isAwaited() bool { return b.isEverywhere || b.pos == b.at }

func (b *body) stallLimit() time.Duration {
	limits := b.r.at.gate.client.deadlines
	if b.isAwaited() {
		return limits.longStall
	}
	return limits.stall
}

// stalled records a stall, and returns its error.
func (b *body) stalled() error {
	g := &b.r.at.gate
	f := tooSlow(b.r.host, stepBody, "it sent nothing for %v", b.stallLimit())
	if b.stallLimit() > g.client.deadlines.stall {
		f.kind = content.ErrTimedOut
	}
	g.client.transports.closeIdle() // if the connection is dead, so are they
	if b.r.asked.blob {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.stalled = merge.Keep(g.stalled, maxNames, b.r.asked.tail, lastStall{b.pos, time.Now()})
	}
	return f
}
