package cluster

import (
	"net/http"
	"sync"
	"time"
)

// A member that has to ask the registry sends a 103 response at once, and repeats it. Otherwise, the other member could
// not tell a slow registry from a dead host, because connections to a dead host stay open.
const (
	// keepaliveInterval is the interval between these responses.
	keepaliveInterval = 3 * time.Second
	// keepaliveTimeout is the maximum time until the next one or the final response. Up to three may be delayed.
	keepaliveTimeout = 10 * time.Second
	// maxKeepalives is the maximum number per request. It is enough for an hour, twice the longest timeout of an upstream.
	maxKeepalives = 1200
)

// withKeepalive runs f and sends 103 responses until it returns.
func withKeepalive(w http.ResponseWriter, f func()) {
	w.WriteHeader(http.StatusEarlyHints)
	done := make(chan struct{})
	var signs sync.WaitGroup
	signs.Go(func() {
		tick := time.NewTicker(keepaliveInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				w.WriteHeader(http.StatusEarlyHints)
			case <-done:
				return
			}
		}
	})
	defer signs.Wait()
	defer close(done)
	f()
}
