package membership

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// A member that is short of CPU would blame its own delays on the others. It would pass over one after the other, with a TLS handshake for
// each, and take them for dead, which changes its ring and its neighbors. All that needs more CPU, at the others too, until the cluster does
// nothing else. So each member measures how late its own timers fire, and gives the others more time in proportion:
//
//	average delay  a response may take  a death counts
//	up to 2.5 ms   as long as usual     immediately
//	10 ms          1 s                  immediately
//	100 ms         10 s                 after 30 s
const (
	lagInterval = 500 * time.Millisecond // between samples
	lagSamples  = 6                      // weight of the average, so that one pause of the process hardly counts
	lagFactor   = 100                    // a request waits for many time slices, most of them at an owner that everybody asks
	maxPatience = 30 * time.Second

	overloadedFrom = 2 * time.Second  // gossip's probes fail from this patience on
	doubtTime      = 30 * time.Second // for a member to refute its death
)

// schedulingLag is the moving average of how late this process's timers fire.
type schedulingLag struct{ nanoseconds atomic.Int64 }

// measure takes samples until ctx ends.
func (l *schedulingLag) measure(ctx context.Context) {
	for began := time.Now(); system.Sleep(ctx, lagInterval) == nil; began = time.Now() {
		l.record(time.Since(began) - lagInterval)
	}
}

func (l *schedulingLag) record(late time.Duration) {
	const longest = 2 * maxPatience / lagFactor // a suspended host must not look overloaded for long
	l.nanoseconds.Add((int64(min(late, longest)) - l.nanoseconds.Load()) / lagSamples)
}

// Patience returns the least time that other members should get for a response. It is negligible unless this member is short of CPU.
func (m *Members) Patience() time.Duration {
	return min(maxPatience, lagFactor*time.Duration(m.lag.nanoseconds.Load()))
}

func (m *Members) isOverloaded() bool { return m.Patience() >= overloadedFrom }

// noteDeath removes a member that gossip reports as gone. Requests pass over a silent member whether it counts as dead or not, so an
// overloaded member can afford to wait for a refutation. m.mu must be held.
func (m *Members) noteDeath(name string, state nodeState) {
	remove := func() {
		m.lost[name] = lost{state, time.Now()}
		delete(m.others, name)
		delete(m.doubted, name)
		system.Wake(m.news)
	}
	if !m.isOverloaded() || m.announcedLeave(name, lost{nodeState: state}) {
		remove()
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(doubtTime, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.doubted[name] == timer {
			remove()
		}
	})
	m.doubted[name] = timer
}
