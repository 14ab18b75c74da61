package membership

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// While a cluster grows, few of the addresses under Options.Join belong to a running member. A new member that called only a sample would
// take itself for the first one. So its first round calls all of them, until it knows a ready member.

// searchInterval is the pause after each rejoinAtOnce calls, unless this member is short of CPU.
const searchInterval = 100 * time.Millisecond

// HasSearched reports whether the first round has ended: this member has found a ready one, or has called each address under Options.Join.
// A later View has the members that have answered.
func (m *Members) HasSearched() bool { return m.hasSearched.Load() }

// search calls the addresses that the first calls have left out, and returns when those calls have ended.
func (m *Members) search(ctx context.Context, addresses []netip.AddrPort) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for len(addresses) > 0 && system.Sleep(ctx, max(searchInterval, m.Patience())) == nil && len(m.View().Ring.All()) == 0 {
		addresses = m.stillUnknown(addresses)
		n := min(len(addresses), rejoinAtOnce)
		for _, to := range addresses[:n] {
			calls.Go(func() { _ = m.exchangeStates(to) }) // it is logged
		}
		addresses = addresses[n:]
	}
}

// stillUnknown omits the addresses of known members, so that members that start together need not all call each other.
func (m *Members) stillUnknown(addresses []netip.AddrPort) []netip.AddrPort {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.left {
		return nil
	}
	known := make(map[netip.AddrPort]bool, len(m.others))
	for _, other := range m.others {
		known[other.from] = true
	}
	return slices.DeleteFunc(slices.Clone(addresses), func(to netip.AddrPort) bool { return known[to] })
}
