package origintest

import (
	"net"
	"net/netip"
	"os/exec"
	"sync"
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

func TestAddressesAreFreeWhileProgramsStart(t *testing.T) {
	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 4 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 500 {
		addr, err := FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatalf("%v, want the address to be free", err)
		}
		_ = l.Close()
	}
}
