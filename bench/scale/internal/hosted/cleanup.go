package hosted

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// cleanUp describes the garbage collection after many deletes, and how it affects the latency of manifest requests.
type cleanUp struct {
	Tags    int     `json:"tags"`
	Seconds float64 `json:"seconds"`
	Before  float64 `json:"p99_before_ms"`
	During  float64 `json:"p99_during_ms"`
}

const (
	maxDeletes = 10_000
	// retention is how long untagged images are kept.
	retention = time.Minute
	// baselineTime is how long latency is measured while there is nothing to collect.
	baselineTime   = 5 * time.Second
	collectTimeout = 10 * time.Minute
)

// measureCleanUp deletes tags, and keeps the server stopped until all their images have expired, so that it collects them in one go.
func (s *server) measureCleanUp(ctx context.Context) (c cleanUp, err error) {
	c.Tags = min(maxDeletes, s.Tags/2)
	s.Config = config(retention)
	if _, err := s.restart(ctx); err != nil {
		return c, err
	}
	if c.Before, err = s.latencyDuring(ctx, func() error { return system.Sleep(ctx, baselineTime) }); err != nil {
		return c, err
	}
	var deletes errgroup.Group
	deletes.SetLimit(clients)
	for n := range c.Tags {
		deletes.Go(func() error {
			return s.Registry.Send(ctx, http.MethodDelete, s.tagPath(s.Tags-1-n), http.StatusAccepted)
		})
	}
	if err := errors.Join(deletes.Wait(), s.Stop()); err != nil {
		return c, err
	}
	if err := system.Sleep(ctx, retention); err != nil {
		return c, err
	}
	if _, err := s.restart(ctx); err != nil {
		return c, err
	}
	c.During, err = s.latencyDuring(ctx, func() error { // images are collected in the order of their deletion
		if err := s.awaitCollected(ctx, s.Tags-1); err != nil {
			return err
		}
		began := time.Now()
		err := s.awaitCollected(ctx, s.Tags-c.Tags)
		c.Seconds = time.Since(began).Seconds()
		return err
	})
	return c, errors.Join(err, s.Stop())
}

func (s *server) awaitCollected(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	path := rig.ManifestPath(s.repo(n), content.Sum(s.image(n, nil).Manifest).String())
	for s.Registry.Send(ctx, http.MethodHead, path, http.StatusNotFound) != nil {
		if err := system.Sleep(ctx, 10*time.Millisecond); err != nil {
			return fmt.Errorf("image %d is still there: %w", n, err)
		}
	}
	return nil
}

// latencyDuring requests manifests while wait runs, and returns the 99th percentile of their latency in milliseconds.
func (s *server) latencyDuring(ctx context.Context, wait func() error) (float64, error) {
	waited := make(chan error, 1)
	go func() { waited <- wait() }()
	latencies := make([][]time.Duration, clients)
	_, err := rig.Load(ctx, clients, 2*collectTimeout, func(client, i int) error {
		res, err := s.Registry.Get(ctx, s.tagPath(i%few))
		latencies[client] = append(latencies[client], res.Took)
		if err == nil && len(waited) > 0 {
			return rig.ErrDone
		}
		return err
	})
	return rig.Milliseconds(rig.Percentile(slices.Concat(latencies...), 99)), errors.Join(err, <-waited)
}
