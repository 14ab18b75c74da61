package server

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// counting counts running requests, so that the store is closed after the last one. Requests after that are refused.
func (r *Server) counting(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !r.begin() {
			panic(http.ErrAbortHandler)
		}
		defer r.answers.Done()
		h.ServeHTTP(w, req)
	})
}

// begin counts a new request. It returns false if the server is closed.
func (r *Server) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.answers.Add(1)
	}
	return !r.closed
}

// Stop refuses new clients, waits for running requests for as long as configured, and closes everything.
func (r *Server) Stop(ctx context.Context) error {
	r.draining.Store(true)
	cfg := r.live.Load().Config
	r.host.Log.Info("shutting down", zap.Duration("delay", time.Duration(cfg.ShutdownDelay)), zap.Duration("drain", time.Duration(cfg.Drain)))
	_ = system.Sleep(ctx, time.Duration(cfg.ShutdownDelay))
	drain, cancel := context.WithTimeout(ctx, time.Duration(cfg.Drain))
	defer cancel()
	r.host.Cluster.Drain()
	var handover sync.WaitGroup
	handover.Go(func() { r.host.Cluster.HandOver(drain) })
	if err := r.plain.Shutdown(drain); err != nil {
		r.host.Log.Warn("requests were interrupted: they did not finish in time (--drain)")
	}
	handover.Wait()
	r.host.Cluster.Leave(ctx) // takes five seconds at most, even if the time for draining is over
	err := r.close(ctx)
	if err == nil {
		r.host.Log.Info("stopped")
	}
	return err
}

// close closes everything that is still open. Listeners come first, because their requests use the rest.
func (r *Server) close(ctx context.Context) error {
	r.stopWork()
	r.reloading.Lock() // no further one begins
	last := r.live.Load()
	r.reloading.Unlock()
	last.running.Wait()
	err := r.plain.Close()
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.answers.Wait() // they end, because their connections are closed
	short, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	r.host.Lists.Close()
	err = errors.Join(err, r.host.Cluster.Close(short), r.admin.Shutdown(short), r.closeMetrics(short))
	r.host.Close()
	err = errors.Join(err, r.host.Store.Close(), r.live.Load().Registries.Close())
	r.servers.Wait()
	r.retired.Wait()
	return err
}

// scrapeTime is how long a request for monitoring may take when the server stops. Such a client may be stuck, and must not
// delay the stop.
const scrapeTime = time.Second

func (r *Server) closeMetrics(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, scrapeTime)
	defer cancel()
	if r.metrics.Shutdown(ctx) == nil {
		return nil
	}
	return r.metrics.Close()
}

// abandon closes what an unfinished start has opened. It serves nobody yet.
func (r *Server) abandon(ctx context.Context) error {
	h := r.host
	r.stopWork()
	if h.Lists != nil {
		h.Lists.Close()
	}
	err := h.Cluster.Close(ctx)
	h.Close()
	if h.Store != nil {
		err = errors.Join(err, h.Store.Close())
	}
	if l := r.live.Load(); l != nil {
		err = errors.Join(err, l.Registries.Close())
	}
	return err
}
