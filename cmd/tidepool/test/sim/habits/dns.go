package habits

import (
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// The registries have addresses that are reserved for documentation. The dead ones drop all packets. They are at the start of the list, and
// so close to the live ones that no resolver reorders it.
var (
	addresses      = consecutive("203.0.113.1", 8)
	DeadAddresses  = addresses[:3]
	LiveAddresses  = append(consecutive("203.0.113.4", 5), privateAddress)
	privateAddress = netip.MustParseAddr("10.0.0.1")
)

func consecutive(first string, n int) (all []netip.Addr) {
	for a := netip.MustParseAddr(first); len(all) < n; a = a.Next() {
		all = append(all, a)
	}
	return all
}

// AnswerDNS returns the response to a DNS query, and whether only the second nameserver would send it. It is nil for a malformed query.
func (n *Internet) AnswerDNS(query []byte) (response []byte, isFirstServerSilent bool) {
	var m dnsmessage.Message
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil, false
	}
	question := m.Questions[0]
	host := strings.TrimSuffix(question.Name.String(), ".")
	r := n.registryAt(host)
	found := addresses[len(DeadAddresses)-r.deadAddresses:]
	switch {
	case r.Host == "":
		m.RCode = dnsmessage.RCodeNameError
		found = nil
	case question.Type != dnsmessage.TypeA:
		found = nil
	case host == r.alias(insideAlias):
		found = []netip.Addr{privateAddress}
	}
	m.Response = true
	m.RecursionAvailable = true
	m.Additionals = nil
	for _, a := range found {
		header := dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class}
		m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: a.As4()}})
	}
	response, _ = m.Pack() // it was unpacked a moment ago
	return response, r.hasSilentNameserver
}
