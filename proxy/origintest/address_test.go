package origintest

import (
	"net"
	"net/netip"
	"testing"
)

func TestFreeAddressesAreClaimed(t *testing.T) {
	seen := map[string]bool{}
	for range 2 * portsPerBlock {
		addr, err := FreeAddress()
		if err != nil || seen[addr] {
			t.Fatalf("got %q and %v, want an address that was not returned before", addr, err)
		}
		seen[addr] = true
		port := int(netip.MustParseAddrPort(addr).Port())
		if l, err := net.Listen("tcp", loopback(port-port%portsPerBlock)); err == nil {
			_ = l.Close()
			t.Fatalf("another process could claim the block of %s, want it to be taken", addr)
		}
	}
}
