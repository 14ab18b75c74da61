package membership

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

const (
	// announceTime limits how long this member waits until gossip about its own change is sent. Among 1,000 members,
	// each message is sent 16 times, three every 200 ms. A member that has just joined also passes on all that it has
	// learned, which takes minutes among as many.
	announceTime = 3 * time.Second
	// leaveTime is the timeout of Leave if its context has no earlier one.
	leaveTime = 5 * time.Second
	// leaveNotices is how many members are told by TCP that this one leaves. One is enough, because it tells the
	// others, but some of them may be leaving too.
	leaveNotices = 3
)

// Leave tells the other members that this one leaves, so that they do not take it for dead. It waits until the gossip
// is sent, or until one member has confirmed it by TCP. Before, set Draining and let running requests finish. It takes
// at most five seconds.
func (m *Members) Leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTime)
	defer cancel()
	m.SetState(Draining)
	for !m.sendMetadata(ctx) { // before notifyLeave, whose message would replace this one
	}
	m.mu.Lock()
	m.left = true
	m.mu.Unlock()
	m.publish()
	release, ok := m.acquireSending(ctx)
	defer release()
	if !ok || m.closed {
		return fmt.Errorf("cluster: %s could not notify the others that it is leaving: %s", m.o.Name, leaveUnnoticed)
	}
	err := m.list.Leave(halfTimeLeft(ctx)) // the other half is for notifyLeave
	if confirmed := m.notifyLeave(ctx); err != nil && !confirmed {
		return fmt.Errorf("cluster: no other member was notified that %s is leaving (%w): %s", m.o.Name, err, leaveUnnoticed)
	}
	return nil
}

// leaveUnnoticed explains the effect of leaving without notice.
const leaveUnnoticed = "they will notice within half a minute, and use other members meanwhile"

// notifyLeave tells some members by TCP that this one has left. It reports whether one has confirmed it. m.sending must
// be full, so that m.running has not ended.
func (m *Members) notifyLeave(ctx context.Context) (confirmed bool) {
	m.mu.Lock()
	var to []netip.AddrPort
	for _, h := range m.others {
		to = append(to, h.from)
	}
	m.mu.Unlock()
	rand.Shuffle(len(to), func(i, j int) { to[i], to[j] = to[j], to[i] })
	to = to[:min(len(to), leaveNotices)]
	answers := make(chan bool, len(to))
	for _, one := range to {
		m.running.Go(func() {
			_, err := m.list.Join([]string{one.String()})
			answers <- err == nil
		})
	}
	for range to {
		select {
		case ok := <-answers:
			confirmed = confirmed || ok
		case <-ctx.Done():
			return confirmed
		}
	}
	return confirmed
}

// announceLoop sends changes of this member by gossip until ctx ends.
func (m *Members) announceLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.announce:
			if !m.sendMetadata(ctx) {
				system.Wake(m.announce)
			}
		}
	}
}

// sendMetadata sends this member's metadata by gossip if it has changed. It waits until that is sent, for at most half
// of the time left. It returns false if it must be repeated: memberlist drops the message if, at the same moment, this
// member refutes that it is dead.
func (m *Members) sendMetadata(ctx context.Context) bool {
	release, ok := m.acquireSending(ctx)
	defer release()
	m.mu.Lock()
	metadata, left := m.metadata(), m.left
	m.mu.Unlock()
	if !ok || m.closed || left || bytes.Equal(metadata, m.lastMetadata) {
		return true
	}
	if err := m.list.UpdateNode(min(announceTime, halfTimeLeft(ctx))); err != nil {
		m.o.Log.Debug("cluster: gossip of a change is late", zap.Error(err))
	}
	if !bytes.Equal(metadata, m.list.LocalNode().Meta) { // only UpdateNode changes it
		m.o.Log.Debug("cluster: gossip of a change was dropped, and is repeated")
		return false
	}
	m.lastMetadata = metadata // even if it is not sent yet: Leave must not wait for it twice
	return true
}

// acquireSending acquires m.sending. The caller must call release. ok is false if ctx ended first.
func (m *Members) acquireSending(ctx context.Context) (release func(), ok bool) {
	select {
	case m.sending <- struct{}{}:
		return func() { <-m.sending }, ctx.Err() == nil
	case <-ctx.Done():
		return func() {}, false
	}
}

// halfTimeLeft returns half of the time until ctx ends. It is never 0, which memberlist takes for no timeout.
func halfTimeLeft(ctx context.Context) time.Duration {
	end, bounded := ctx.Deadline()
	if !bounded {
		return announceTime
	}
	return max(time.Until(end)/2, time.Millisecond)
}
