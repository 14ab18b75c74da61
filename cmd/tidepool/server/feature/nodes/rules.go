package nodes

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// request is a node's pull, with what it takes to apply today's access rules to it.
type request struct {
	URL      string     `json:"url"` // tidepool's, as the node has it
	Registry string     `json:"registry"`
	Repo     string     `json:"repo"`
	Client   netip.Addr `json:"client,omitzero"`
	Who      access.Who `json:"who,omitempty"` // empty: anonymous
}

func requestOf(x *proxy.Exchange) *request {
	r := &request{URL: "http://" + x.Request.Host, Registry: strings.Clone(x.Ref.Registry), Repo: strings.Clone(x.Ref.Repo)}
	if x.Request.TLS != nil {
		r.URL = "https://" + x.Request.Host
	}
	r.Client = access.AddressOf(x.Request)
	if x.Identity != nil {
		r.Who, _ = x.Identity.Principal()
	}
	return r
}

// isAllowed reports whether the rules would allow a request now.
func (s *service) isAllowed(r request) bool {
	guard := s.Live().Guard
	if !guard.RestrictsPulls(r.Registry) || r.Who.Kind() == "issuer" { // rules may depend on claims that only the token itself has
		return true
	}
	id, err := guard.IdentityOf(cmp.Or(r.Who, access.Anyone))
	if err != nil { // the user or token is gone
		return false
	}
	id.Address = r.Client
	return guard.Decide(id, access.Pull, r.Registry, r.Repo).Allowed
}

// bootRequests returns those of the last good boot. If they were all anonymous, so will be those for boot images that have come since.
func (s *service) bootRequests(f *fact) (all []request) {
	made := f.History.Through.Requests
	if slices.ContainsFunc(made, func(r request) bool { return r.Who != "" }) {
		return made
	}
	client := made[0].Client // the chart's pods may switch a node to another route later
	for _, image := range f.Cluster.BootImages {
		if places := s.placesOf(image); len(places) > 0 {
			all = append(all, request{Registry: places[0].Registry, Repo: places[0].Repo, Client: client})
		}
	}
	return all
}

// checkRules adds the listed nodes that access.rules deny to a verdict, and returns their names. A node's own address may not be the one
// that tidepool sees, so the rules are applied to it only if a boot has shown that it is.
func (s *service) checkRules(v *Verdict, f *fact, showsNames bool) (names []string) {
	var requests []request
	isFromNode := false
	if f.History != nil && f.History.Through != nil && s.Live().Guard.RestrictsAnyPull() {
		requests = s.bootRequests(f)
		isFromNode = f.History.Through.IsFromNode
	}
	isDenied := func(r request) bool { return !s.isAllowed(r) }
	deniesNextBoot := slices.ContainsFunc(requests, isDenied)
	for _, n := range f.Cluster.Nodes {
		last := s.find(sighting{kind: refused}, n, bootSlack)
		isRefused := last != nil && last.Request != nil && isDenied(*last.Request)
		if isRefused || isFromNode && s.deniesNode(requests, n) {
			names = append(names, n.Name)
		}
	}
	const remedy = "; check clientNetworks in the chart, or run tidepool access check"
	switch {
	case len(names) > 0:
		obstacle := fmt.Sprintf("access.rules deny boot images to %d of %d nodes", len(names), v.Nodes)
		if showsNames {
			obstacle += firstFew(names)
		}
		v.Obstacles = append(v.Obstacles, obstacle+remedy)
	case deniesNextBoot:
		v.Obstacles = append(v.Obstacles, "access.rules now deny what the last new node requested"+remedy)
	}
	return names
}

// deniesNode reports whether one of some requests would be denied at all addresses of a node.
func (s *service) deniesNode(requests []request, n workloads.Node) bool {
	ips := ipsOf(n)
	return len(ips) > 0 && slices.ContainsFunc(requests, func(r request) bool {
		return !slices.ContainsFunc(ips, func(ip netip.Addr) bool {
			r.Client = ip
			return s.isAllowed(r)
		})
	})
}

// ipsOf returns the IP addresses of a node.
func ipsOf(n workloads.Node) (all []netip.Addr) {
	for _, address := range n.Addresses {
		if ip, err := netip.ParseAddr(address); err == nil {
			all = append(all, ip)
		}
	}
	return all
}
