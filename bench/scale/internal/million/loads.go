package million

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	clients   = 8
	roundTime = time.Second
	// settleTime is how long a server must use little CPU before its housekeeping counts as finished.
	settleTime = 4 * time.Second
	// lateAfter is how long a request may wait for housekeeping. On a busy host, the client's own timers can be that late too.
	lateAfter     = 20 * time.Millisecond
	probeInterval = 5 * time.Millisecond
	// containerLimit is what a server sets for itself in a container of 256 MiB.
	containerLimit = "GOMEMLIMIT=230MiB"
)

func pathOf(n int) string { return rig.BlobPath(repo, content.Sum(blob(n))) }

// measure fills in the figures of all servers. They take turns under load, so that a busy moment on the host affects them alike.
func measure(ctx context.Context, servers []server, origin *origintest.Origin, rounds int) error {
	nextBlob := int(time.Now().UnixMicro()) // new to every server, even if its data is from an earlier run
	for _, phase := range []struct {
		name   string
		rounds int
		run    func(server, context.Context) error
	}{
		{"starts", rounds, server.timeStart},
		{"housekeeping", 1, server.watchHousekeeping},
		{"stored blobs", rounds, server.pullStored},
		{"restart under a memory limit", 1, server.restartInContainer},
		{"new blobs", rounds, func(s server, ctx context.Context) error { return s.pullNew(ctx, origin, &nextBlob) }},
	} {
		fmt.Fprintln(os.Stderr, phase.name)
		for range phase.rounds {
			for _, s := range servers {
				if err := phase.run(s, ctx); err != nil {
					return fmt.Errorf("%s, with %d blobs: %w", phase.name, s.Blobs, err)
				}
			}
		}
	}
	return nil
}

func (s server) timeStart(ctx context.Context) error {
	took, err := s.TimeStart(ctx, pathOf(few/2))
	s.FirstAnswer = append(s.FirstAnswer, rig.Milliseconds(took))
	return errors.Join(err, s.Stop())
}

// watchHousekeeping starts the server, and sends a request every few milliseconds while it scans its directory and its metadata.
func (s server) watchHousekeeping(ctx context.Context) (err error) {
	err = s.startAndSettle(ctx, func() error {
		began := time.Now()
		time.Sleep(probeInterval)
		if time.Since(began) > probeInterval+lateAfter {
			s.LateTimers++
		}
		res, err := s.Registry.Get(ctx, pathOf(0))
		s.Requests++
		s.Longest = max(s.Longest, rig.Milliseconds(res.Took))
		if res.Took > lateAfter {
			s.LateRequests++
		}
		return err
	})
	if err == nil {
		s.Idle, s.IdleFiles, err = s.Memory()
	}
	return err
}

func (s server) restartInContainer(ctx context.Context) error {
	if err := s.Stop(); err != nil {
		return err
	}
	s.Env = []string{containerLimit}
	return s.startAndSettle(ctx, func() error { return system.Sleep(ctx, settleTime) })
}

// startAndSettle starts the server, and calls meanwhile in a loop until the server has finished its housekeeping.
func (s server) startAndSettle(ctx context.Context, meanwhile func() error) error {
	if _, err := s.TimeStart(ctx, pathOf(few/2)); err != nil {
		return err
	}
	var before time.Duration
	for {
		for began := time.Now(); time.Since(began) < settleTime; {
			if err := meanwhile(); err != nil {
				return err
			}
		}
		cpu, cpuErr := s.CPUTime()
		metrics, err := programtest.Metrics(s.Admin)
		isSettled := metrics["tidepool_disk_scanned"] == 1 && cpu-before <= settleTime/4
		if err := errors.Join(cpuErr, err); err != nil || isSettled {
			return err
		}
		before = cpu
	}
}

func (s server) pullStored(ctx context.Context) error {
	cost, _, err := s.load(ctx, func(n int) string { return pathOf(n % few) })
	if err != nil {
		return err
	}
	s.Stored = append(s.Stored, cost)
	s.AfterLoad, _, err = s.Memory()
	return err
}

// pullNew adds blobs to the origin, numbered from nextBlob, and pulls them.
func (s server) pullNew(ctx context.Context, origin *origintest.Origin, nextBlob *int) error {
	origin.Forget() // its log of requests would only grow
	paths := make([]string, 20_000)
	for i := range paths {
		origin.PutBlob(repo, origintest.Bytes(blob(*nextBlob)))
		paths[i] = pathOf(*nextBlob)
		*nextBlob++
	}
	cost, requests, err := s.load(ctx, func(n int) string { return paths[n%len(paths)] })
	s.New = append(s.New, cost)
	s.PerSecond = append(s.PerSecond, float64(requests)/roundTime.Seconds())
	return err
}

// load sends requests for one round. It returns the server's CPU time per request in microseconds, and their number.
func (s server) load(ctx context.Context, path func(n int) string) (cost float64, requests int, err error) {
	before, beforeErr := s.CPUTime()
	requests, err = rig.Load(ctx, clients, roundTime, func(_, n int) error {
		_, err := s.Registry.Get(ctx, path(n))
		return err
	})
	after, afterErr := s.CPUTime()
	return float64((after - before).Microseconds()) / float64(requests), requests, errors.Join(beforeErr, err, afterErr)
}
