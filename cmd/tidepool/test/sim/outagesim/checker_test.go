//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

// Package outagesim runs a fleet for weeks of virtual time, and checks which of its images survive an outage.
package outagesim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

var outageSeeds = flag.String("outage.seeds", "", "run the outage checker with these seeds, as 0-999")

// quickOutageSeeds select a 404 for everything, a 503, silence, a dead CDN, offline mode, and a 401 for everything in a cluster. Odd seeds
// start on full, old disks. 35 and 76 found wrong promises about artifacts, and 46, 69, 71 and 95 bugs after all members were replaced.
// 12 tells public from private repositories.
var quickOutageSeeds = []uint64{4, 5, 7, 9, 12, 13, 35, 46, 69, 71, 76, 95}

// incident is one way in which registries have failed.
type incident struct {
	name    string
	refuses bool // it may be a withdrawal, so stored content is served for a limited time
	isDown  bool // health says so
	begin   func(*checker)
}

func answers(status int, contentType string, matches ...origintest.Match) func(*checker) {
	return func(c *checker) { c.origin.When(matches...).Status(status).Header("Content-Type", contentType) }
}

var incidents = []incident{
	{"401 for everything", true, true, func(c *checker) { c.origin.When().Unauthorized() }},
	{"401 for all images", true, true, func(c *checker) {
		c.origin.When(origintest.Manifest).Unauthorized()
		c.origin.When(origintest.Blob).Unauthorized()
	}},
	{"401 from the token server", true, true, answers(401, "application/json", origintest.Token)},
	{"a block page", true, true, answers(403, "text/html")},
	{"404 for everything", true, true, answers(404, "text/plain")},
	{"503", false, true, answers(503, "text/html")},
	{"reset connections", false, true, func(c *checker) { c.origin.When().Drop() }},
	{"no response", false, true, func(c *checker) { c.origin.When().Hang() }},
	{"a captive portal", false, true, func(c *checker) { c.origin.When().HTML() }},
	{"a dead CDN", false, false, answers(503, "text/html", origintest.Blob)},
	{"429 for manifests", false, false, answers(429, "application/json", origintest.Manifest, origintest.GET)},
	{"a sporadic 403", false, false, func(c *checker) {
		var n atomic.Int32
		answers(403, "application/json", origintest.HEAD, origintest.Where(func(*origintest.Request) bool { return n.Add(1)%3 == 0 }))(c)
	}},
	{"offline mode", false, false, func(c *checker) {
		for _, s := range c.site.running() {
			s.registries.SetOffline("", true)
		}
	}},
}

// checker lets a small fleet live for some weeks, has the registry fail, and checks the promises of docs/outage.md.
type checker struct {
	t         *testing.T
	random    *rand.Rand
	origin    *origintest.Origin
	site      *site
	incident  incident
	event     string // what happens to the members during it
	nodes     []*node
	workloads []*workload
	artifacts *artifacts
	rolling   *workload       // whose rollout the outage interrupts
	isTight   bool            // the disk is too small for all images
	past      *agingtest.Site // nil: the site started empty

	addresses, fallbacks int
	log                  []string
}

func (c *checker) logf(format string, args ...any) {
	c.log = append(c.log, time.Now().Format("Jan 2 15:04:05 ")+fmt.Sprintf(format, args...))
}

func (c *checker) failf(format string, args ...any) {
	c.t.Helper()
	c.t.Fatalf("%s, %s, %+v: %s\n%s", c.incident.name, c.event, c.site.setup, fmt.Sprintf(format, args...), strings.Join(c.log, "\n"))
}

// TestImagesInUseSurviveOutages searches for a history after which a promise does not hold. The seed selects the incident in turn,
// and then the number of members: in CI, one incident of each kind is tried, the first with three members.
func TestImagesInUseSurviveOutages(t *testing.T) {
	seeds := tunetest.Seeds(t, 8*len(incidents), quickOutageSeeds...)
	if *outageSeeds != "" {
		var first, last uint64
		if n, _ := fmt.Sscanf(*outageSeeds, "%d-%d", &first, &last); n == 0 {
			t.Fatalf("-outage.seeds is %q, want a number or a range", *outageSeeds)
		}
		for seeds = []uint64{first}; first < last; first++ {
			seeds = append(seeds, first+1)
		}
	} else if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, *outageSeeds != "" || seed == 12)
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { checkOutage(t, int(seed)) })
		})
	}
}

func checkOutage(t *testing.T, seed int) {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // until the last connections have closed
	began := time.Now()
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	c := &checker{t: t, random: random, origin: origintest.New(), incident: incidents[seed%len(incidents)], isTight: random.IntN(2) == 0}
	s := setup{members: []int{1, 3, 1, 2, 1, 5, 1, 4}[seed/len(incidents)%8],
		credentials: random.IntN(2) == 0, prefetch: random.IntN(4) == 0, disk: 1 << 30}
	if seed%10 == 2 { // A team's server. It is never aged, because with credentials all of that past is private.
		s.credentials, s.visibility = true, &visibility{c.origin}
	}
	isAged := seed%2 == 1
	if isAged {
		c.isTight = false
		s.disk = agedBudget / int64(s.members)
	} else if c.isTight {
		s.disk = int64(8+random.IntN(40)) * layerSize
	}
	network := new(origintest.Net)
	c.origin.RequireToken(origintest.TokenServer{})
	c.origin.Account("site", "secret")
	origintest.ServeIn(t, network, "hub.test:80", c.origin)
	defer c.origin.Heal()
	c.site = newSite(t, network, s)
	defer c.site.close()

	if isAged {
		c.age()
		[]func(){c.checkNewRelease, c.checkNewcomersAreCompleted}[seed/2%2]()
	}
	c.deploy()
	c.artifacts = newArtifacts(c, seed)
	for range 10 + random.IntN(30) {
		c.artifacts.live(10*time.Minute + time.Duration(random.Int64N(int64(day))))
		c.step()
	}
	c.artifacts.redeploy()
	for _, w := range c.live() { // as a weekly restart would, so that all stay in use
		c.pullEverywhere(w)
	}
	if random.IntN(2) == 0 {
		c.list("prod", c.anyLive())
	}
	time.Sleep(6 * time.Minute)
	for range random.IntN(3) {
		c.move()
	}
	c.poll()
	time.Sleep(3 * time.Hour)
	c.checkReport()
	c.artifacts.checkRecords()
	if random.IntN(3) == 0 {
		c.beginRollout()
	}
	safe := c.safe()
	safeArtifacts := c.artifacts.safe()
	time.Sleep(6 * time.Minute)
	c.logf("the outage begins")
	c.incident.begin(c)
	c.checkOutage(safe, safeArtifacts)
	if c.incident.isDown && len(safe) > 0 {
		c.checkLimits(safe)
	}
	c.checkRecovery()
	c.artifacts.checkDownloads()
	t.Logf("%d days; %d of %d images and %d of %d artifacts were safe; %d pulls got an earlier image",
		time.Since(began)/day, len(safe), len(c.live()), len(safeArtifacts), len(c.artifacts.all), c.fallbacks)
}

// deploy starts the workloads. Some nodes have had theirs since before the cache.
func (c *checker) deploy() {
	c.nodes = []*node{c.newNode(amd64), c.newNode(amd64), c.newNode(arm64)}
	for i := range 7 {
		w := &workload{repo: fmt.Sprintf("team%d/app%d", i%3, i), platforms: []string{amd64}}
		if w.isPrivate = c.site.setup.credentials && i%2 == 0; w.isPrivate {
			c.origin.Private(w.repo)
		}
		w.publish(c.origin, c.random.IntN(2))
		c.workloads = append(c.workloads, w)
		switch kind := c.random.IntN(3); {
		case i == 0: // it shows which platform most nodes have
		case kind == 0:
			c.nodes[0].preload(w)
			c.nodes[1].preload(w)
		case kind == 1:
			w.platforms = append(w.platforms, arm64)
		}
		c.pullEverywhere(w)
	}
}

func (c *checker) live() []*workload {
	return slices.DeleteFunc(slices.Clone(c.workloads), func(w *workload) bool { return w.isGone })
}

func (c *checker) anyLive() *workload {
	live := c.live()
	return live[c.random.IntN(len(live))]
}

func (c *checker) pullEverywhere(w *workload) {
	for _, n := range c.nodes {
		if !slices.Contains(w.platforms, n.platform) {
			continue
		}
		if err := c.pull(n, w); err != nil || n.runs[w] != len(w.versions)-1 {
			c.failf("the registry works, but %s has version %d of %s: %v", n.address, n.runs[w], w, err)
		}
	}
}

func (c *checker) move() *workload {
	w := c.anyLive()
	w.publish(c.origin, c.random.IntN(2))
	c.logf("%s moves to version %d", w, len(w.versions)-1)
	return w
}

// step is something that happens in ordinary life.
func (c *checker) step() {
	switch n := c.random.IntN(20); {
	case n < 5:
		c.move()
	case n < 9:
		c.logf("a poller asks")
		c.poll()
	case n < 14:
		w := c.anyLive()
		c.logf("%s restarts", w)
		c.pullEverywhere(w)
	case n < 16:
		i := c.random.IntN(c.site.setup.members)
		c.logf("m%d restarts", i)
		c.site.restart(i)
	case n < 19:
		job := &workload{repo: fmt.Sprint("ci/job", len(c.log))}
		job.publish(c.origin, 0)
		c.logf("%s runs once", job)
		if err := c.pull(c.newNode(amd64), job); err != nil {
			c.failf("%s: %v", job, err)
		}
	case len(c.live()) > 5:
		c.withdraw(c.anyLive())
	}
}

// withdraw has the registry delete a tag or deny its repository, and one member notice that.
func (c *checker) withdraw(w *workload) {
	want := http.StatusNotFound
	if c.random.IntN(2) == 0 {
		c.origin.Untag(w.repo, "1")
	} else {
		c.origin.When(origintest.Repo(w.repo), origintest.Where(func(r *origintest.Request) bool { return r.Kind != origintest.Token })).Status(403)
		want = http.StatusForbidden
	}
	c.logf("%s is withdrawn with %d", w, want)
	w.isGone, w.isDenied = true, want == http.StatusForbidden
	if _, res := c.resolve(c.nodes[0].address, containerd, w); res.Code != want {
		c.failf("%s was withdrawn, and gives %d, want %d", w, res.Code, want)
	}
}

// beginRollout has one node get a new version, seconds before the registry stops supplying it.
func (c *checker) beginRollout() {
	w := c.move()
	n := c.nodes[c.random.IntN(2)]
	if len(w.platforms) > 1 {
		n = c.nodes[2]
	} else {
		n.preload(w) // by another way
	}
	if err := c.pull(n, w); err != nil {
		c.failf("%s: %v", w, err)
	}
	c.logf("%s has begun to roll out %s, and the CDN fails", n.address, w)
	answers(503, "text/html", origintest.Blob)(c)
	c.rolling = w
	time.Sleep(5 * time.Second)
}

// checkReport checks that every image in use has become safe, or has a reason that is true.
func (c *checker) checkReport() {
	r := c.site.report()
	if r.InUse < len(c.live())+len(c.artifacts.all) || r.InUse != r.Safe+len(r.AtRisk) {
		c.failf("%d workloads run, but the report is %+v", len(c.live()), r)
	}
	for _, risk := range r.AtRisk {
		isGone := slices.ContainsFunc(c.workloads, func(w *workload) bool { return w.isDenied && strings.Contains(risk.Image, w.repo) })
		isWithdrawn := isGone && risk.Reason == "withdrawn upstream"
		lacksRoom := risk.Reason == "no room" && c.mayLackRoom(risk.Image)
		if risk.Advice == "" || !lacksRoom && !isWithdrawn && !c.artifacts.explains(risk.Image, string(risk.Reason)) {
			c.failf("an image is at risk without a cause: %+v", risk)
		}
	}
}

// safe returns the workloads that the report calls safe.
func (c *checker) safe() []*workload {
	safe := c.live()
	for _, risk := range c.site.report().AtRisk {
		c.logf("at risk: %+v", risk)
		safe = slices.DeleteFunc(safe, func(w *workload) bool { return w.String() == risk.Image })
	}
	return safe
}

func (c *checker) checkOutage(safe []*workload, safeArtifacts []*artifact) {
	c.changeMembers()
	c.poll()
	c.artifacts.checkServed(safeArtifacts)
	for _, w := range safe {
		for _, platform := range w.platforms {
			if err := c.pull(c.newNode(platform), w); err != nil {
				c.failf("%s was reported as safe, but a new node does not get it: %v", w, err)
			}
		}
	}
	if w := c.rolling; w != nil && !c.isTight {
		n := c.newNode(amd64)
		first := c.pull(n, w)
		time.Sleep(10 * time.Second)
		if err := c.pull(n, w); err != nil {
			c.failf("a new node does not get %s on its retry: %v; before: %v", w, err, first)
		}
	}
	for _, n := range c.nodes {
		for _, w := range c.live() {
			for range 3 { // whether it works or not, no retry may lead to a downgrade
				if _, runs := n.runs[w]; !runs || c.pull(n, w) == nil {
					break
				}
				time.Sleep(10 * time.Second)
			}
		}
	}
	c.checkWithdrawn()
	time.Sleep(time.Minute) // stale tags are served before a request to a silent registry times out
	isDown := func(s *server) bool {
		stats := s.registries.Stats()[0]
		return !stats.Endpoints[0].Up || len(stats.Refused) > 0
	}
	if c.incident.isDown && !slices.ContainsFunc(c.site.running(), isDown) {
		c.failf("no member says that the registry is down")
	}
}

// checkWithdrawn checks that the outage brings back nothing that was withdrawn, and takes nothing else for deleted.
func (c *checker) checkWithdrawn() {
	for _, s := range c.site.running() {
		for _, w := range c.workloads {
			for _, name := range w.names(w.isDenied) {
				if w.isGone && s.request("10.2.0.1", containerd, http.MethodGet, name).Code == http.StatusOK {
					c.failf("%s serves %s, which was withdrawn", s.name, name)
				}
			}
			for _, x := range s.cache.Vanished() {
				if x.Repo == w.repo && !w.isGone {
					c.failf("%s lists %s as deleted upstream", s.name, w)
				}
			}
		}
	}
}

// names returns the path of a workload's tag, and if wanted those of all its digests.
func (w *workload) names(digests bool) []string {
	all := []string{"/v2/" + w.repo + "/manifests/1"}
	for _, v := range w.versions {
		if digests {
			all = append(all, "/v2/"+w.repo+"/manifests/"+v.index.String(), "/v2/"+w.repo+"/blobs/"+v.parts[amd64][3].String())
		}
	}
	return all
}

// checkLimits checks for how long stored content is served. A refusal sets a limit, which a later 503 does not extend.
func (c *checker) checkLimits(safe []*workload) {
	expect := func(isServed func(*workload) bool) {
		for _, w := range safe {
			if isServed(w) {
				if err := c.pull(c.newNode(amd64), w); err != nil {
					c.failf("%s is not served any more: %v", w, err)
				}
				continue
			}
			for _, name := range w.names(true) {
				for _, s := range c.site.running() {
					if s.request("10.2.0.1", containerd, http.MethodGet, name).Code == http.StatusOK {
						c.failf("%s still serves %s", s.name, name)
					}
				}
			}
		}
	}
	time.Sleep(12 * time.Hour)
	c.logf("12 hours later")
	expect(func(*workload) bool { return true })
	if c.incident.refuses && c.random.IntN(2) == 0 {
		c.logf("the registry answers 503 from now on, and m0 restarts")
		c.origin.Heal()
		c.origin.When().Status(503)
		c.site.restart(0)
	}
	time.Sleep(14 * time.Hour)
	c.logf("26 hours later")
	expect(func(w *workload) bool { return !c.incident.refuses || !w.isPrivate })
	time.Sleep(7 * day)
	c.logf("8 days later")
	expect(func(*workload) bool { return !c.incident.refuses })
	c.checkWithdrawn()
}

// checkRecovery checks that nothing of the outage remains once it is over.
func (c *checker) checkRecovery() {
	c.origin.Heal()
	for _, s := range c.site.running() {
		s.registries.SetOffline("", false)
	}
	c.logf("the outage is over")
	time.Sleep(20 * time.Minute)
	for _, w := range c.live() {
		c.pullEverywhere(w)
	}
}
