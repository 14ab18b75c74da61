package proxy

import (
	"net/netip"
	"testing"
)

// TestMachinesOfOneNetworkAreCountedApart checks by which network the connections of a client are counted.
func TestMachinesOfOneNetworkAreCountedApart(t *testing.T) {
	server := netip.MustParseAddr("2001:db8:1:2::1")
	for client, want := range map[string]string{
		"2001:db8:1:2::7":  "2001:db8:1:2::7/128",
		"fd00:10:244::7":   "fd00:10:244::7/128",
		"fe80::7%eth0":     "fe80::7/128",
		"::ffff:192.0.2.7": "192.0.2.7/32",
		"2001:db8:1:3::7":  "2001:db8:1:3::/64",
	} {
		if got := clientOf(netip.MustParseAddr(client), server).String(); got != want {
			t.Errorf("%s is counted as %s, want %s", client, got, want)
		}
	}
}
