package node

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cluster"
)

// restartTime is how long a member that has left the ring is expected back.
const restartTime = 2 * time.Minute

// departures tracks the members that have left the ring.
type departures struct {
	mu   sync.Mutex
	ring []cluster.Member
	left map[string]time.Time
}

func (d *departures) observe(ring []cluster.Member) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.left == nil {
		d.left = map[string]time.Time{}
	}
	for _, m := range d.ring {
		d.left[m.Name] = time.Now()
	}
	for _, m := range ring {
		delete(d.left, m.Name)
	}
	d.ring = ring
}

// IsSettled reports whether the members that have left the ring are either back or overdue. A large cluster, where some node is always
// being replaced, does not wait for a few.
func (n *Node) IsSettled() bool {
	d := &n.departures
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.left, func(_ string, at time.Time) bool { return time.Since(at) > restartTime })
	return len(d.left) <= len(d.ring)/20
}

// sizeHint is the key of a hint with the number of members on the ring.
const sizeHint = "ring size"

// shrinkTime is how long a ring has to stay smaller to count as that, rather than as members that stop one after the other.
const shrinkTime = 10 * time.Minute

// HasAllMembers reports whether the ring has become as large as it was before the start. Without a record of that it is false.
func (n *Node) HasAllMembers() bool { return n.hasAll.Load() }

// rememberSize records the size of the ring for the next start, until ctx ends.
func (n *Node) rememberSize(ctx context.Context) {
	before, _ := strconv.Atoi(n.store.Hint(sizeHint))
	for saved := before; ctx.Err() == nil; {
		changed := n.Gossip.Changed()
		size := len(n.Gossip.View().Ring.All())
		if before > 0 && size >= before {
			n.hasAll.Store(true)
		}
		var shrunk <-chan time.Time
		if size < saved {
			shrunk = time.After(shrinkTime)
		} else {
			saved = size
			n.store.LeaveHint(sizeHint, strconv.Itoa(saved))
		}
		select {
		case <-shrunk:
			saved = size
		case <-changed:
		case <-ctx.Done():
		}
	}
}
