package pullsim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	limit   = 20
	window  = 6 * time.Hour
	pastTTL = 11 * time.Minute // of a site and its central cache together
	steps   = 30

	exemptRepo  = "sponsored/app"
	privateRepo = "team/private"
)

// settings are what a seed fixes for a whole run.
type settings struct {
	habit       string
	oddity      habits.Oddity
	topology    string
	isDeployed  bool
	credentials string
	metering    origintest.Metering
	isBehindNAT bool
	needsScope  bool // the token server rejects requests without a scope
	needsLogin  bool // the token server answers anonymous requests with a 401 page

	// isTeamServer selects the configuration of docs/team-server.md: Docker Hub's host name, an account and the default access rules.
	isTeamServer bool
}

type client struct {
	address, agent string
	isBulk         bool
}

type image struct {
	repo, tag string
	top       content.Digest
}

func (m image) path() string { return "/v2/" + m.repo + "/manifests/" + m.tag }

// world is a registry, tidepool in front of it, and what the checker knows about both.
type world struct {
	settings
	*site
	quirk    habits.Habit
	registry *habits.Registry
	t        *testing.T
	rand     *rand.Rand
	hub      *origintest.Origin

	user      string // the account whose credentials work; "": none
	images    []image
	blocked   map[string]bool // paths that the registry denies
	isDown    bool
	recovered time.Time
	spent     []spentPull

	requests, violations, excused int
}

func anyOf[T any](w *world, all []T) T { return all[w.rand.IntN(len(all))] }

func (w *world) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, site: newSite(t), rand: rand.New(rand.NewPCG(seed, 1)), hub: origintest.New(), blocked: map[string]bool{}}
	w.quirk = habitOf(seed)
	w.settings = settings{
		habit:       w.quirk.Name,
		oddity:      habits.Oddities[seed%uint64(len(habits.Oddities))],
		topology:    topologies[seed%3],
		isDeployed:  seed%5 == 0,
		credentials: []string{"none", "paid", "free", "expiring"}[seed%4],
		metering:    origintest.Metering{RejectsHeads: w.oneIn(2), HalfPulls: w.oneIn(2), PerAccount: true, Exempt: []string{exemptRepo}},
		isBehindNAT: w.oneIn(2),
		needsScope:  w.oneIn(2),
	}
	if w.quirk.MovesAuthentication {
		w.credentials = "none"
	}
	if w.quirk.MovesAuthentication && w.oddity == habits.Nexus { // The manual's exception: a range that a redirect's target refuses.
		w.oddity = habits.PublicECR
	}
	if w.credentials != "none" {
		w.user = habits.User
		w.needsLogin = w.credentials != "expiring" && w.oneIn(3)
	}
	if w.credentials == "paid" {
		w.metering.Paid = []string{w.user}
	}
	w.isTeamServer = w.user != "" && !w.needsLogin && !w.isDeployed && seed%16 >= 8
	w.startRegistry()
	w.configure(w.topology, w.upstreamFor(w.registry, w.user != ""), w.isDeployed)
	if w.isTeamServer {
		w.useDefaultAccess()
	}
	w.start()
	return w
}

// habitOf picks one of the habits that tidepool has to cope with. It leaves the seed's other choices as they are.
func habitOf(seed uint64) habits.Habit {
	candidates := slices.DeleteFunc(slices.Clone(habits.All), func(h habits.Habit) bool {
		clients, _ := h.PulledBy()
		return h.Exception != "" || h.IsPrivate || !habits.IsBinding(clients)
	})
	return candidates[rand.New(rand.NewPCG(seed, 2)).IntN(len(candidates))]
}

func (w *world) startRegistry() {
	if w.isTeamServer {
		w.registry = w.internet.AddWellKnown(habits.DockerHub, w.hub, w.quirk)
	} else {
		w.registry = w.internet.Add("hub", w.hub, w.quirk)
	}
	w.oddity.Apply(w.hub)
	w.hub.Private(privateRepo)
	w.hub.RateLimit(limit, window, "192.0.2.7")
	w.hub.RetryAfter()
	w.hub.Meter(w.metering)
	if w.needsScope {
		unscoped := origintest.Where(func(r *origintest.Request) bool { return !strings.Contains(r.Query, "scope=") })
		w.hub.When(origintest.Token, unscoped).Status(http.StatusUnauthorized)
	}
	if w.needsLogin {
		anonymous := origintest.Where(func(r *origintest.Request) bool { return !r.Authorized() })
		w.hub.When(origintest.Token, anonymous).Status(http.StatusUnauthorized).Header("Content-Type", "text/html")
	}
}

func (w *world) run() {
	w.pull(client{address: "10.3.0.1", agent: "docker/28.3.0"}, w.publish()) // a laptop
	events := []func(){
		w.build, w.build, w.build, w.build, w.redeploy, w.redeploy, w.pullByDigest, w.moveTag, w.copyInBulk, w.blockTag, w.cleanUp, w.outage,
		func() { w.hub.Spend("", limit) }, // a neighbor behind the same address
		func() { time.Sleep(time.Duration(w.rand.Int64N(int64(2 * window)))) },
	}
	for step := range steps {
		if step == steps/2 && w.credentials == "expiring" {
			w.hub.Account(w.user, "another")
			w.hub.RevokeTokens()
			w.user = ""
		}
		if w.quirk.Later != nil && step%4 == 0 {
			w.quirk.Later(w.registry)
		}
		anyOf(w, events)()
		time.Sleep(anyOf(w, []time.Duration{0, 3 * time.Second, time.Minute, time.Hour}))
	}
	time.Sleep(window) // for pulls to spend
	w.promote()
	if len(w.servers) > 1 {
		w.rollOut()
	}
}

// rollOut has a node at each member pull a large layer at the same time, which the members relay to each other. The disks have to grow first.
func (w *world) rollOut() {
	const size = 1 << 20 // of the smallest blob that is relayed
	w.Stop(w.servers...)
	for _, s := range w.servers {
		s.Settings["disk"] = fmt.Sprint(8*size, "B")
	}
	w.Start(w.servers...)
	layer := w.hub.PutBlob(exemptRepo, origintest.Synthetic(w.rand.Uint64(), size))
	w.hub.When(origintest.Blob).Pace(size / 4)
	var nodes sync.WaitGroup
	var lacksLength atomic.Bool
	for i, s := range w.servers {
		nodes.Go(func() {
			node := client{address: fmt.Sprint("10.2.0.", i+1), agent: "containerd/v2.1.4"}
			got := w.send(node, s, http.MethodGet, "/v2/"+exemptRepo+"/blobs/"+layer.Digest().String())
			if !bytes.Equal(got.Body.Bytes(), layer.Bytes()) {
				w.t.Errorf("member %d responds with %d %.200q, want the large layer", i, got.Code, got.Body)
			}
			if got.Header().Get("Content-Length") == "" {
				lacksLength.Store(true)
			}
		})
	}
	nodes.Wait()
	if w.Relayed() == 0 && !lacksLength.Load() { // a blob whose size the registry does not state cannot be divided into blocks
		w.t.Error("no member has relayed the large layer, want them to share its download")
	}
}

// promote copies an image to another repository while tools list its tags and read ranges. That takes the requests which some registries
// mishandle.
func (w *world) promote() {
	spec := origintest.Spec{Seed: w.rand.Uint64(), Layers: []origintest.Layer{{Size: layerSize, Form: origintest.Raw}}}
	tool := client{"10.4.0.2", "crane/v0.20.6", true}
	for _, repo := range []string{"acme/api", "acme/web"} {
		img := w.hub.PutImage(repo, "promoted", spec)
		for range 4 {
			w.request(tool, http.MethodGet, "/v2/"+repo+"/tags/list")
			layer := w.hub.PutBlob(repo, origintest.Synthetic(w.rand.Uint64(), layerSize))
			w.send(tool, anyOf(w, w.servers), http.MethodGet, "/v2/"+repo+"/blobs/"+layer.Digest().String(), "bytes=100-199")
		}
		w.pull(w.runner(), image{repo, "promoted", img.Top.Digest})
		w.redeploy()
	}
}

func (w *world) runner() client {
	c := client{address: "10.1.0.1", agent: anyOf(w, []string{"containerd/v2.1.4", "buildkit/v0.23", "cri-o/1.34"})}
	if !w.isBehindNAT {
		c.address = fmt.Sprint("10.1.0.", 1+w.rand.IntN(3))
	}
	return c
}

func (w *world) publish() image {
	return w.push(anyOf(w, []string{"library/base", "acme/api", "acme/web", exemptRepo, privateRepo}), fmt.Sprint("v", len(w.images)))
}

func (w *world) push(repo, tag string) image {
	spec := origintest.Spec{Seed: w.rand.Uint64(), Layers: []origintest.Layer{{Size: layerSize, Form: origintest.Raw}}}
	if w.oneIn(2) {
		spec.Platforms = []string{"linux/amd64"}
	}
	m := image{repo, tag, w.hub.PutImage(repo, tag, spec).Top.Digest}
	w.images = append(w.images, m)
	return m
}

// pull makes the requests of a client's program, up to the first that fails.
func (w *world) pull(c client, m image) {
	synctest.Wait() // so that background work is not mistaken for this client's spending
	if !c.isBulk && !strings.HasPrefix(c.agent, "cri-o/") {
		got := w.request(c, http.MethodHead, m.path())
		if got.Code != http.StatusOK {
			return
		}
		m.tag = got.Header().Get("Docker-Content-Digest")
	}
	for paths := []string{m.path()}; len(paths) > 0; paths = paths[1:] {
		got := w.request(c, http.MethodGet, paths[0])
		if got.Code != http.StatusOK {
			return
		}
		if strings.Contains(paths[0], "/blobs/") {
			continue
		}
		doc, err := content.ReadManifest(got.Body.Bytes())
		must(w.t, err)
		base := "/v2/" + m.repo
		if len(doc.Manifests) > 0 {
			paths = append(paths, base+"/manifests/"+doc.Manifests[0].Digest.String())
		} else {
			paths = append(paths, base+"/blobs/"+doc.Config.Digest.String(), base+"/blobs/"+doc.Layers[0].Digest.String())
		}
	}
}

func (w *world) build() {
	c := w.runner()
	for range 1 + w.rand.IntN(8) {
		w.pull(c, w.publish())
	}
}

func (w *world) redeploy() {
	for range 4 {
		w.pull(w.runner(), anyOf(w, w.images))
	}
}

func (w *world) pullByDigest() {
	m := w.publish()
	m.tag = m.top.String()
	w.pull(w.runner(), m)
}

func (w *world) moveTag() {
	m := anyOf(w, w.images)
	w.push(m.repo, m.tag)
	time.Sleep(pastTTL)
	w.pull(w.runner(), m)
}

func (w *world) copyInBulk() {
	for range limit / 2 {
		w.pull(client{"10.4.0.1", "skopeo/1.20.0", true}, w.publish())
	}
}

// blockTag has the registry deny one tag, as a vulnerability policy does.
func (w *world) blockTag() {
	m := anyOf(w, w.images)
	w.blocked[m.path()] = true
	w.hub.When(origintest.Repo(m.repo), origintest.Ref(m.tag)).Status(http.StatusForbidden)
	w.pull(w.runner(), m)
	w.redeploy()
}

// cleanUp deletes the latest images, which are the ones that tidepool would use to tell a deletion from an outage.
func (w *world) cleanUp() {
	latest := w.images[max(0, len(w.images)-6):]
	for _, m := range latest {
		w.hub.Delete(m.repo, m.top)
	}
	time.Sleep(pastTTL)
	w.pull(w.runner(), anyOf(w, latest))
	w.build()
}

// outage has one client insist on an uncached image while others pull older ones.
func (w *world) outage() {
	fault := w.hub.When().Status(http.StatusServiceUnavailable)
	w.isDown = true
	uncached := w.publish()
	for range 4 {
		time.Sleep(100 * time.Millisecond)
		w.pull(w.runner(), uncached)
	}
	w.redeploy()
	fault.End()
	w.isDown = false
	w.recovered = time.Now()
}
