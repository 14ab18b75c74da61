package membership

import (
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// blockedAfter is how many probes in a row must be answered by TCP only. A busy member sometimes answers one too late, and a firewall
// stops them all.
const blockedAfter = 3

// udpProbes tells blocked UDP from slow members.
type udpProbes struct {
	mu          sync.Mutex
	missed      int            // probes since any member answered by UDP; in a large cluster, this reaches the limit first
	missedBy    map[string]int // the same for each member
	lastBlocked time.Time
}

var _ memberlist.PingDelegate = (*udpProbes)(nil)

func (*udpProbes) AckPayload() []byte { return nil }

// NotifyPingComplete is called when a member has answered a probe by UDP.
func (p *udpProbes) NotifyPingComplete(member *memberlist.Node, _ time.Duration, _ []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.missed = 0
	delete(p.missedBy, member.Name)
}

// noteMissed records that a member has answered a probe by TCP only, and reports whether UDP is blocked.
func (p *udpProbes) noteMissed(member string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.missedBy == nil || len(p.missedBy) > maxLost { // members that have left are never deleted otherwise
		p.missedBy = map[string]int{}
	}
	p.missed++
	p.missedBy[member]++
	if max(p.missed, p.missedBy[member]) < blockedAfter {
		return false
	}
	p.lastBlocked = now
	return true
}

// isBlocked reports whether some member cannot be reached by UDP.
func (p *udpProbes) isBlocked(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return now.Sub(p.lastBlocked) < problemPeriod
}
