package node

import (
	"context"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// clocks remembers how far other members' clocks are ahead of this one's.
type clocks struct {
	mu       sync.Mutex
	byMember map[string]clockReading
}

type clockReading struct {
	ahead time.Duration
	taken time.Time
}

const (
	// minSkew is the smallest difference that a request can measure.
	minSkew = time.Second
	// readingLasts lets a burst of events share one request.
	readingLasts = 10 * time.Second
)

// Doing asks the other members of a view for their status, and also returns how far each one's clock is ahead of now.
func (n *Node) Doing(ctx context.Context, v *membership.View, now func() time.Time) (map[string]cluster.Doing, map[string]time.Duration) {
	before := now()
	all := n.Router.Remotes.Doing(ctx, v)
	after := now()
	ahead := map[string]time.Duration{}
	for name, doing := range all {
		switch {
		case doing.Now.Sub(after) > minSkew:
			ahead[name] = doing.Now.Sub(after)
		case before.Sub(doing.Now) > minSkew:
			ahead[name] = doing.Now.Sub(before)
		}
	}
	return all, ahead
}

// TimeOf returns when the subject of another member's event happened, by this member's clock. It is never in the future.
func (n *Node) TimeOf(ctx context.Context, e membership.Event, now func() time.Time) time.Time {
	at := e.AsOf
	if at.IsZero() {
		at = e.At
	}
	if at = at.Add(-n.clockAhead(ctx, e.From, now)); at.After(now()) {
		return now()
	}
	return at
}

func (n *Node) clockAhead(ctx context.Context, member string, now func() time.Time) time.Duration {
	c := &n.clocks
	c.mu.Lock()
	last := c.byMember[member]
	c.mu.Unlock()
	m, isThere := n.Gossip.View().Members[member]
	if !isThere || time.Since(last.taken) < readingLasts {
		return last.ahead
	}
	_, ahead := n.Doing(ctx, &membership.View{Self: n.Name, Members: map[string]cluster.Member{member: m}}, now)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byMember == nil || len(c.byMember) > len(n.Gossip.View().Members) { // names change with each rollout of a Deployment
		c.byMember = map[string]clockReading{}
	}
	c.byMember[member] = clockReading{ahead[member], time.Now()}
	return ahead[member]
}
