package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// clients is how many connections make requests at the same time.
	clients = 8
	// round is how long one measurement of a rate takes.
	round = time.Second
	// settle is how long a server must use little CPU time until its housekeeping counts as finished.
	settle = 4 * time.Second
	// late is how long a request may wait for housekeeping. A timer of this process may be late too, if the machine is busy.
	late  = 20 * time.Millisecond
	pause = 5 * time.Millisecond
	// containerLimit is what a server sets itself in a container of 256 MiB.
	containerLimit = "GOMEMLIMIT=230MiB"
)

// starts measures the time to the first answer.
func starts(ctx context.Context, sites []*site, rounds int) error {
	for _, s := range sites {
		for range rounds {
			took, err := s.start(ctx)
			if err != nil {
				return err
			}
			s.FirstAnswer = append(s.FirstAnswer, milliseconds(took))
			if err := s.Stop(); err != nil {
				return err
			}
		}
	}
	return nil
}

// housekeeping makes a request every few milliseconds while the server reads its directory and its metadata. The servers go on
// running.
func housekeeping(ctx context.Context, sites []*site, _ int) error {
	for _, s := range sites {
		if _, err := s.start(ctx); err != nil {
			return err
		}
		busy := true
		for before := time.Duration(0); busy; {
			for until := time.Now().Add(settle); time.Now().Before(until); {
				began := time.Now()
				time.Sleep(pause)
				if time.Since(began) > pause+late {
					s.LateTimers++
				}
				began = time.Now()
				if err := s.get(ctx, pathOf(blob(0))); err != nil {
					return err
				}
				took := time.Since(began)
				s.Longest = max(s.Longest, milliseconds(took))
				if took > late {
					s.Late++
				}
				s.Asked++
			}
			var err error
			if busy, before, err = s.busy(before); err != nil {
				return err
			}
		}
		var err error
		if s.Idle, s.IdleFiles, err = s.Memory(); err != nil {
			return err
		}
	}
	return nil
}

// busy reports whether a server still reads its directory or its metadata: it has used much CPU time since settle
// ago, when that was before. It also returns that time now.
func (s *site) busy(before time.Duration) (busy bool, now time.Duration, err error) {
	now, err = s.ProcessorTime()
	scanned, err2 := s.scanned()
	return !scanned || now-before > settle/4, now, errors.Join(err, err2)
}

// requests measures the CPU time for a stored blob. The servers take turns.
func requests(ctx context.Context, sites []*site, rounds int) error {
	for _, s := range sites {
		s.Stored, s.AfterLoad = nil, 0
	}
	for range rounds {
		for _, s := range sites {
			cost, _, err := load(ctx, s, func(i int) string { return pathOf(blob(i % few)) })
			if err != nil {
				return err
			}
			s.Stored = append(s.Stored, cost)
		}
	}
	for _, s := range sites {
		var err error
		if s.AfterLoad, _, err = s.Memory(); err != nil {
			return err
		}
	}
	return nil
}

// pulls measures new blobs in a container.
func pulls(ctx context.Context, sites []*site, rounds int) error {
	for _, s := range sites {
		if _, err := s.start(ctx, containerLimit); err != nil {
			return err
		}
	}
	for _, s := range sites {
		for before := time.Duration(0); ; time.Sleep(settle) {
			busy, now, err := s.busy(before)
			if err != nil {
				return err
			}
			before = now
			if !busy {
				break
			}
		}
	}
	for range rounds {
		for _, s := range sites {
			paths := s.origin.add(20_000)
			cost, n, err := load(ctx, s, func(i int) string { return paths[i%len(paths)] })
			if err != nil {
				return err
			}
			s.New, s.PerSecond = append(s.New, cost), append(s.PerSecond, n/round.Seconds())
		}
	}
	return nil
}

// load makes requests for a round. It returns the server's CPU time for each, in microseconds, and how many there were.
func load(ctx context.Context, s *site, path func(i int) string) (cost, n float64, err error) {
	before, err := s.ProcessorTime()
	if err != nil {
		return 0, 0, err
	}
	var next atomic.Int64
	var failed atomic.Pointer[error]
	var all sync.WaitGroup
	until := time.Now().Add(round)
	for range clients {
		all.Go(func() {
			for time.Now().Before(until) && failed.Load() == nil {
				if err := s.get(ctx, path(int(next.Add(1))-1)); err != nil {
					failed.Store(&err)
				}
			}
		})
	}
	all.Wait()
	if err := failed.Load(); err != nil {
		return 0, 0, *err
	}
	after, err := s.ProcessorTime()
	n = float64(next.Load())
	return float64((after - before).Microseconds()) / n, n, err
}
