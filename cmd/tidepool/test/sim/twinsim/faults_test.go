package twinsim

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// manner is how a component fails.
type manner string

const (
	failsPromptly     manner = "fails promptly" // in the reference run
	hangsBeforeHeader manner = "hangs before the header"
	hangsAfterHeader  manner = "hangs after the header"
	dropsPackets      manner = "drops all packets"
	drips             manner = "sends one byte a second"
)

// component is something that the servers depend on. To test another one, add it to components.
type component struct {
	name  string
	hangs []manner
	// fail makes it fail in a manner, and returns the function that ends the outage.
	fail func(w *world, how manner) (end func())
	// healthCheck returns the name of the check in /healthz that has to report the fault.
	healthCheck func(fault) string
}

var (
	registryAPI = remoteHost("registry", func(r *registry) string { return r.Host })
	tokenServer = remoteHost("token server", func(r *registry) string { return r.tokenHost })
	cdn         = remoteHost("CDN", func(r *registry) string { return r.cdnHost })

	components = []*component{registryAPI, tokenServer, cdn}
)

// fault is a component and the way in which it hangs in the twin.
type fault struct {
	*component
	hang     manner
	registry string // the one that the component belongs to
}

func (f fault) String() string {
	if f.isLocal() {
		return fmt.Sprintf("the %s %s", f.name, f.hang)
	}
	return fmt.Sprintf("the %s of %s %s", f.name, f.registry, f.hang)
}

func (f fault) isLocal() bool { return slices.Contains(localComponents, f.component) }

func faultsOf(failing []*component) (all []fault) {
	for _, c := range failing {
		for _, hang := range c.hangs {
			all = append(all, fault{component: c, hang: hang})
		}
	}
	return all
}

// affectsOnlyBodies reports whether HEAD requests still work.
func (f fault) affectsOnlyBodies() bool { return f.hang == hangsAfterHeader || f.hang == drips }

// remoteHost returns the component for one of the hosts of a registry's first endpoint.
func remoteHost(name string, hostOf func(*registry) string) *component {
	return &component{
		name:        name,
		hangs:       []manner{hangsBeforeHeader, hangsAfterHeader, dropsPackets, drips},
		healthCheck: func(f fault) string { return "upstream " + f.registry },
		fail: func(w *world, how manner) func() {
			first := w.endpoints[w.fault.registry][0]
			if how == dropsPackets {
				w.Network.Cut(networktest.Way{From: hostOf(first), To: internetHost}, networktest.Way{From: internetHost, To: hostOf(first)})
				return w.Network.Heal
			}
			matches := []origintest.Match{origintest.Host(hostOf(first))}
			if w.fault.affectsOnlyBodies() {
				matches = append(matches, origintest.GET) // Both runs must lose the same requests.
			}
			return spoilRequests(first.Origin, how, matches)
		},
	}
}

// spoilRequests makes requests fail until end is called. The ones that hang by then are never answered, as in an overloaded server.
func spoilRequests(o *origintest.Origin, how manner, matches []origintest.Match) (end func()) {
	var isOver atomic.Bool
	rule := o.When(append(matches, origintest.Where(func(*origintest.Request) bool { return !isOver.Load() }))...)
	switch how {
	case failsPromptly:
		rule.Status(http.StatusServiceUnavailable)
	case hangsBeforeHeader:
		rule.Hang()
	case hangsAfterHeader:
		rule.StallAt(0)
	case drips:
		rule.Pace(1)
	}
	return func() { isOver.Store(true) }
}
