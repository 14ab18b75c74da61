package rig

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// ErrDone ends a [Load] early without failing it.
var ErrDone = errors.New("no requests are left")

// Load has several clients call send in a loop, until the time is up or a call fails. Calls are numbered from zero across all clients, and
// those in progress are allowed to finish. It returns how many succeeded.
func Load(ctx context.Context, clients int, limit time.Duration, send func(client, n int) error) (succeeded int, err error) {
	running, stop := context.WithTimeout(ctx, limit)
	defer stop()
	var started, finished atomic.Int64
	var all errgroup.Group
	for client := range clients {
		all.Go(func() error {
			defer stop()
			for running.Err() == nil {
				if err := send(client, int(started.Add(1)-1)); errors.Is(err, ErrDone) {
					break
				} else if err != nil {
					return err
				}
				finished.Add(1)
			}
			return ctx.Err()
		})
	}
	err = all.Wait()
	return int(finished.Load()), err
}
