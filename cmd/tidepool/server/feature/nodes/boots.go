package nodes

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// Only a node's first images show that it can reach tidepool on its own. Once kube-proxy runs, it routes a load balancer's address
// itself, even if that load balancer is dead. So a boot counts only if all boot images on the node came through tidepool.
//
// Each node is judged once, by the first list in which it is ready, because a later rollout would bring those images through tidepool too.

// history is what the boots of a cluster's nodes have shown. It outlasts the nodes.
type history struct {
	Judged  time.Time `json:"judged"`            // nodes created until then are judged, or came before tidepool was watching
	Through *boot     `json:"through,omitempty"` // the last node that got all its first images through tidepool
	Past    *boot     `json:"past,omitempty"`    // the last one that did not, unless it is older than Through
	Moved   time.Time `json:"moved,omitzero"`    // when a list last lacked one of tidepool's earlier addresses
}

// boot is how one node got its first images.
type boot struct {
	Node    string    `json:"node"`
	At      time.Time `json:"at"`
	Missing []string  `json:"missing,omitempty"` // the images that did not come through tidepool

	Requests     []request `json:"requests,omitempty"`     // for the others, the earliest first
	IsFromNode   bool      `json:"from_node,omitempty"`    // the first came from the node's own address
	IsToNodePort bool      `json:"to_node_port,omitempty"` // it went to the address of another node
}

func (h *history) isComplete() bool {
	hasRequests := h.Through == nil || len(h.Through.Requests) > 0
	return hasRequests && (h.Past == nil || len(h.Past.Missing) > 0)
}

// bootSlack is how long before its registration a node may pull, as it does for static pods.
const bootSlack = 5 * time.Minute

// nextHistory adds what a list shows to the history of the list before it, which may be nil.
func (s *service) nextHistory(was *fact, c workloads.Cluster) *history {
	now := s.Now().UTC()
	if was == nil || was.History == nil || len(was.Cluster.Nodes) == 0 {
		return &history{Judged: now}
	}
	h := *was.History
	if slices.ContainsFunc(was.Cluster.Addresses, func(address string) bool { return !slices.Contains(c.Addresses, address) }) {
		h.Moved = now
	}
	fresh := slices.DeleteFunc(slices.Clone(c.Nodes), func(n workloads.Node) bool {
		return len(n.FirstImages) == 0 || !n.Created.After(h.Judged) || now.Sub(n.Created) > keptUnlisted
	})
	slices.SortFunc(fresh, func(a, b workloads.Node) int { return a.Created.Compare(b.Created) })
	watched := s.watchFor(was.Cluster.BootImages)
	for _, n := range fresh {
		h.Judged = n.Created
		b, isConclusive := s.bootOf(n, c.Nodes, watched)
		switch {
		case !isConclusive:
		case len(b.Missing) > 0:
			h.Past = b
		default:
			h.Through = b
		}
	}
	if h.Past != nil && h.Through != nil && h.Past.At.Before(h.Through.At) {
		h.Past = nil
	}
	return &h
}

// bootOf judges a node. That is inconclusive if all that is missing are images whose requests were not being recorded yet.
func (s *service) bootOf(n workloads.Node, all []workloads.Node, watched watchlist) (b *boot, isConclusive bool) {
	b = &boot{Node: n.Name, At: n.Created}
	var seen []*fact
	for _, image := range n.FirstImages {
		places := s.placesOf(image)
		if f := s.findFetch(n, places); f != nil {
			seen = append(seen, f)
		} else if len(places) == 0 || watched.has(places[0]) {
			b.Missing = append(b.Missing, image)
		}
	}
	if len(seen) < len(n.FirstImages) {
		return b, len(b.Missing) > 0
	}
	slices.SortFunc(seen, func(a, b *fact) int { return a.At.Compare(b.At) })
	for _, f := range seen {
		b.Requests = append(b.Requests, *f.Request)
	}
	first := b.Requests[0]
	b.IsFromNode = slices.Contains(n.Addresses, first.Client.String())
	b.IsToNodePort = slices.ContainsFunc(all, func(other workloads.Node) bool {
		return other.Name != n.Name && slices.Contains(other.Addresses, hostOf(first.URL))
	})
	return b, true
}

// findFetch returns the sighting of a node's request for an image, or nil.
func (s *service) findFetch(n workloads.Node, places []content.Ref) *fact {
	for _, place := range places {
		if f := s.find(sighting{kind: fetched, image: place}, n, bootSlack); f != nil && f.Request != nil {
			return f
		}
	}
	return nil
}

func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// checkBoots adds the last good boot to a verdict, and what contradicts it.
func (s *service) checkBoots(v *Verdict, h *history, showsNames bool) {
	nameOf := func(b *boot) string {
		if showsNames {
			return b.Node
		}
		return "a node"
	}
	if h == nil || h.Through == nil {
		doubt := "no node has been seen getting its first images through tidepool"
		if h != nil && h.Past != nil && showsNames {
			doubt += fmt.Sprintf("; %s pulled %s elsewhere, had it preloaded, or came from a hidden address", h.Past.Node, h.Past.Missing[0])
		}
		v.Doubts = append(v.Doubts, doubt)
		return
	}
	address := h.Through.Requests[0].URL
	v.LastBoot = &Boot{At: h.Through.At, Address: address}
	if showsNames {
		v.LastBoot.Node = h.Through.Node
	}
	if h.Past != nil {
		past := "a newer node did not get its first images through tidepool"
		if showsNames {
			past = fmt.Sprintf("%s is newer, and did not get %s through tidepool", h.Past.Node, strings.Join(h.Past.Missing, ", "))
		}
		v.Obstacles = append(v.Obstacles, past+": check the load balancer and how that node is configured at boot, then add another")
	}
	if scheme := feature.Scheme(s.Config); !strings.HasPrefix(address, scheme+"://") {
		const format = "%s used %s, but tidepool now serves %s: update how nodes are configured at boot, then add one"
		v.Obstacles = append(v.Obstacles, fmt.Sprintf(format, nameOf(h.Through), address, scheme))
	}
	if h.Through.IsToNodePort {
		v.Obstacles = append(v.Obstacles, fmt.Sprintf("%s depends on a single node: use a load balancer", address))
	}
	if h.Through.At.Before(h.Moved) {
		v.Doubts = append(v.Doubts, fmt.Sprintf("tidepool's address has changed since %s booted: add a node to test the new one", nameOf(h.Through)))
	}
}
