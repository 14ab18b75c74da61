package node

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// Drain takes this member off the ring, so that it gets no new requests.
func (n *Node) Drain() {
	if n != nil {
		n.isLeaving.Store(true)
		n.Gossip.SetState(membership.Draining)
	}
}

// HandOver copies content that only this member has to others, until ctx ends.
func (n *Node) HandOver(ctx context.Context) {
	if n == nil {
		return
	}
	began := time.Now()
	taken, all := n.Copies.HandOver(ctx)
	log := n.log.With(zap.Int("taken", taken), zap.Bool("all", all), zap.Duration("took", time.Since(began)))
	if !all {
		log.Warn("the other members did not take all content: they lack room or time (--drain); keep this data directory to avoid downloading it again")
	} else if taken > 0 {
		log.Info("sent content to other members before leaving")
	}
}

// Leave tells the others that this member leaves.
func (n *Node) Leave(ctx context.Context) {
	if n == nil {
		return
	}
	if err := n.Gossip.Leave(ctx); err != nil {
		n.log.Warn("could not notify the other members that this one is leaving", zap.Error(err))
	}
}

// Close stops everything.
func (n *Node) Close(ctx context.Context) error {
	if n == nil {
		return nil
	}
	n.end()
	n.running.Wait()
	// Transfers to other members are waited for. After ctx ends they get the rest elsewhere. http.Server's Shutdown is not
	// used, because it waits five seconds for connections without a request, and members keep some.
	for n.Traffic.Busy.Load() > 0 && ctx.Err() == nil {
		_ = system.Sleep(ctx, 10*time.Millisecond)
	}
	var err error
	select {
	case <-n.serving:
		err = n.Server.Close()
	default:
		err = n.listener.Close()
	}
	return errors.Join(err, n.Router.Sharing.Close(), n.Gossip.Close(), n.Router.Remotes.Close())
}
