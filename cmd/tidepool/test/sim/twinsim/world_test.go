package twinsim

import (
	"cmp"
	"context"
	"hash/fnv"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The upstreams. The virtual one consists of corp and hub, in this order.
const (
	corp    = "corp.example"
	hub     = "hub.example"
	virtual = "all"
	hosted  = "apps.example"
)

const (
	tag          = "1"
	internetHost = "internet" // serves all hosts of all registries
)

// world is the network, the registries and the servers of one run.
type world struct {
	*history
	*deployed.Launcher
	t         *testing.T
	internet  *habits.Internet
	endpoints map[string][]*registry // by upstream
	objects   *objectStore           // nil without a bucket
	volume    volume                 // of the first exit, if the disk fails

	servers []*instance // all of them
	entries []*instance // the ones that clients use
	exits   []*instance // the ones that talk to the registries

	mu       sync.Mutex
	versions map[image][]version // the oldest first
	nodes    int                 // that have an address
}

// version is an image that a tag has pointed to since some time.
type version struct {
	digest content.Digest
	since  time.Time
}

// registry is one endpoint of an upstream, with a token server and a CDN.
type registry struct {
	*habits.Registry
	tokenHost, cdnHost string
}

// newRegistry makes a registry send its clients to those hosts.
func newRegistry(r *habits.Registry, tokenHost, cdnHost string) *registry {
	r.RequireToken(origintest.TokenServer{Realm: "https://" + tokenHost + "/token"})
	r.RedirectBlobs("https://"+cdnHost, time.Hour)
	return &registry{r, tokenHost, cdnHost}
}

// newEmptyWorld returns a world without registries and servers.
func newEmptyWorld(t *testing.T, h *history) *world {
	w := &world{history: h, t: t, endpoints: map[string][]*registry{}, versions: map[image][]version{}}
	w.Launcher = deployed.NewLauncher(t, deployed.NewNetwork(t))
	w.Timing.StateEvery = time.Hour // Idle servers would otherwise spend most of the CPU time on saving their state.
	w.DialFrom = w.dialFrom
	w.internet = habits.NewInternet(t, w.listen(internetHost+":80"), w.listen(internetHost+":443"))
	if h.setup.hasBucket {
		w.objects = serveBucket(t, w.listen(bucketHost+":80"))
	}
	return w
}

func newWorld(t *testing.T, h *history) *world {
	w := newEmptyWorld(t, h)
	for _, name := range []string{corp, hub} {
		label, _, _ := strings.Cut(name, ".")
		w.endpoints[name] = []*registry{w.startRegistry(label)}
		if h.setup.hasSecondEndpoint {
			w.endpoints[name] = append(w.endpoints[name], w.startRegistry(label+"-mirror"))
		}
	}
	w.deploy()
	return w
}

func (w *world) listen(addr string) net.Listener {
	l, err := w.Network.Listen(addr)
	w.Must(err)
	return l
}

// dialFrom returns the dialer of a host. Connections to a registry's host take a route of that name, so that it can be cut alone.
func (w *world) dialFrom(source string) origintest.DialFunc {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		if host, isRegistry := strings.CutSuffix(addr, ":443"); isRegistry {
			return w.Network.Dial(ctx, host, internetHost+":443")
		}
		return w.Network.Dial(ctx, source+":40000", addr)
	}
}

func (w *world) startRegistry(label string) *registry {
	name := "ordinary"
	if w.setup.isHTTP1 {
		name = "only-http1"
	}
	habit := habits.All[slices.IndexFunc(habits.All, func(h habits.Habit) bool { return h.Name == name })]
	habit.IsPrivate = w.setup.hasCredentials
	r := w.internet.Add(label, origintest.New(), habit)
	return newRegistry(r, "auth--"+r.Host, "cdn--"+r.Host)
}

// build returns a version of an image, which is the same in both runs.
func build(m image, number int) *origintest.Image {
	name := fnv.New32a()
	_, _ = name.Write([]byte(m.repo + m.otherTag)) // A hash accepts everything.
	layer := origintest.Layer{Size: 2 << 10, Form: origintest.Raw}
	spec := origintest.Spec{Seed: uint64(name.Sum32())<<8 | uint64(number), Layers: []origintest.Layer{layer, layer}}
	if m.hasIndex {
		spec.Platforms = []string{"linux/amd64"}
	}
	return origintest.Build(spec)
}

// publish points the image's tag to a new version.
func (w *world) publish(m image) {
	w.mu.Lock()
	defer w.mu.Unlock()
	built := build(m, len(w.versions[m]))
	for _, r := range w.endpoints[m.registry] {
		r.Put(m.repo, m.tag(), built)
	}
	w.versions[m] = append(w.versions[m], version{built.Top.Digest, time.Now()})
}

func (w *world) versionsOf(m image) []version {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.versions[m]
}

// upstream returns the name under which clients pull.
func (w *world) upstream() string {
	if w.setup.isVirtual {
		return virtual
	}
	return cmp.Or(w.setup.wellKnown.Name, hub)
}
