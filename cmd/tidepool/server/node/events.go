package node

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// Tell sends an event to all other members.
func (n *Node) Tell(e membership.Event) {
	if n != nil {
		n.Gossip.Tell(e)
	}
}

// Handle has the events of one kind handled that other members send. It must be called before Serve.
func (n *Node) Handle(kind membership.EventKind, handle func(context.Context, membership.Event)) {
	if n != nil {
		n.handlers[kind] = handle
	}
}

// heard handles an event of another member, once this one serves.
func (n *Node) heard(ctx context.Context, e membership.Event) {
	select {
	case <-n.serving:
		if handle := n.handlers[e.Kind]; handle != nil {
			handle(ctx, e)
		}
	case <-ctx.Done():
	}
}

// tellMoved sends the new digest of a tag.
func (n *Node) tellMoved(ref content.Ref, d content.Digest, asOf time.Time) {
	e := membership.Event{Kind: membership.Moved, Ref: ref, AsOf: asOf}
	if !d.IsZero() {
		e.Digests = []content.Digest{d}
	}
	n.Tell(e)
}

func (n *Node) heardMoved(_ context.Context, e membership.Event) {
	var d content.Digest
	if len(e.Digests) > 0 {
		d = e.Digests[0]
	}
	n.store.Outdate(e.Ref, d, e.AsOf)
}
