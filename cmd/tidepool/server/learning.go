package server

import (
	"encoding/json"
	"net/http"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
)

// learning is the time in which a starting member waits for the operators' decisions. It says what the member's clients get meanwhile,
// because those that come by DNS or through their own node do not check /readyz. They wait until they are released or rejected.
type learning struct {
	ended          chan struct{} // closed when the member has the decisions, or has stopped waiting
	released       chan struct{} // closed when clients no longer wait
	releaseClients func()
	rejection      atomic.Pointer[error]
	log            *zap.Logger
}

func newLearning(log *zap.Logger) *learning {
	l := &learning{ended: make(chan struct{}), released: make(chan struct{}), log: log}
	l.releaseClients = sync.OnceFunc(func() { close(l.released) })
	return l
}

// rejectClients is for waits that may take minutes. A short one is better spent waiting, because containerd would fall back to the
// registry, and pull a recalled image there.
func (l *learning) rejectClients(reason error) {
	if l.rejection.Swap(&reason) == nil {
		l.log.Warn("not serving clients: " + reason.Error())
	}
	l.releaseClients()
}

// whyRejected returns nil unless clients are being rejected.
func (l *learning) whyRejected() error {
	if l == nil {
		return nil
	}
	if reason := l.rejection.Load(); reason != nil {
		return *reason
	}
	return nil
}

func (l *learning) end() {
	l.rejection.Store(nil)
	close(l.ended)
	l.releaseClients()
}

func (l *learning) hasEnded() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}

// afterLearning holds back or rejects the clients of a starting member. It always rejects the probes for outsiders, so that new members
// never wait for each other or for themselves.
func (r *Server) afterLearning(next http.Handler) http.Handler {
	if r.host.Cluster == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if err := r.awaitRelease(req); err != nil {
			unavailable(w, err)
			return
		}
		next.ServeHTTP(w, req)
	})
}

// awaitRelease returns nil when a request may be served.
func (r *Server) awaitRelease(req *http.Request) error {
	switch {
	case r.learning.hasEnded():
		return nil
	case req.UserAgent() == probeAgent:
		return errLearning
	}
	select {
	case <-r.learning.released:
		return r.learning.whyRejected()
	case <-req.Context().Done():
		return errLearning
	case <-r.host.Ends.Done():
		return errDraining
	}
}

func unavailable(w http.ResponseWriter, reason error) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Retry-After", "5")
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(map[string]any{"errors": []map[string]string{{"code": "UNAVAILABLE", "message": reason.Error()}}})
}
