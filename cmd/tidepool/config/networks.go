package config

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Network is a range of clients' addresses: 10.1.0.0/16, or one address.
type Network netip.Prefix

func (Network) form() string { return `[0-9A-Fa-f.:]+(/[0-9]{1,3})?` }

// UnmarshalText reads a network or an address.
func (n *Network) UnmarshalText(b []byte) error {
	p, err := netip.ParsePrefix(string(b))
	if a, errAddr := netip.ParseAddr(string(b)); errAddr == nil && a.Zone() == "" {
		p, err = netip.PrefixFrom(a, a.BitLen()), nil
	}
	switch {
	case err != nil || p.Addr().Is4In6():
		return fmt.Errorf("%q is not a network: write 10.1.0.0/16, 2001:db8::/48 or one address", b)
	case p != p.Masked():
		return fmt.Errorf("%q is an address in a network: write %s for the network, or %s for the address", b, p.Masked(), p.Addr())
	}
	*n = Network(p)
	return nil
}

func (n Network) String() string { return netip.Prefix(n).String() }

// MarshalText writes a network as String does.
func (n Network) MarshalText() ([]byte, error) { return []byte(n.String()), nil }

// Networks are names for networks of clients.
type Networks map[string][]Network

// Around returns the smallest network that contains all of p, and its name; "": there is none.
func (all Networks) Around(p netip.Prefix) (name string, smallest netip.Prefix) {
	for candidate, networks := range all {
		for _, one := range networks {
			if n := netip.Prefix(one); n.Bits() > smallest.Bits() && n.Bits() <= p.Bits() && n.Contains(p.Addr()) {
				name, smallest = candidate, n
			}
		}
	}
	return name, smallest
}

// Of returns the named network that a client's address is in, if there is one.
func (all Networks) Of(client string) (name string, network netip.Prefix) {
	if len(all) == 0 {
		return "", network
	}
	address, err := netip.ParseAddr(client)
	if err != nil {
		return "", network
	}
	address = address.Unmap().WithZone("")
	return all.Around(netip.PrefixFrom(address, address.BitLen()))
}

func (l *loader) checkNetworks() {
	named := map[Network]string{}
	for _, name := range slices.Sorted(maps.Keys(l.Networks)) {
		key := "networks." + name
		if strings.TrimSpace(name) == "" || len(l.Networks[name]) == 0 {
			l.wrong(key, "write a name and its networks, such as berlin: [10.1.0.0/16]")
		}
		for i, n := range l.Networks[name] {
			if other, ok := named[n]; ok && n != (Network{}) {
				l.wrong(fmt.Sprintf("%s[%d]", key, i), "%s is also listed under %s: give it one name", n, other)
			}
			named[n] = name
		}
	}
}
