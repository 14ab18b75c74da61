package scenario

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestCompanyWeek simulates a company behind one pull rate limit of 100 in six hours, with the default configuration. By day, CI and the
// cluster need half of the limit. None of their pulls may fail or get an outdated image, whatever the bots do. Without bots, the registry
// must count exactly the manifests that were needed.
func TestCompanyWeek(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	length := 2 * hubWindow // a quiet one and a busy one
	if testenv.Long {
		length = 7 * 24 * time.Hour
	}
	for _, s := range []companyScenario{
		{name: "no bots", seeds: 1, runners: 8, need: 50},
		{name: "bots", seeds: 3, runners: 8, need: 50, copier: agentSkopeo},
		{name: "bots, all of CI and the cluster behind one address", seeds: 1, need: 50, copier: agentSkopeo, isLong: true},
		// A copier that passes for a runtime gets half of the limit, so all the others together must fit into the other half.
		{name: "bots, the copier in disguise", seeds: 1, runners: 8, need: 25, copier: agentContainerd, isLong: true},
	} {
		for seed := range s.seeds {
			if (s.isLong || seed > 0) && !testenv.Long {
				continue
			}
			bubble(t, fmt.Sprintf("%s/seed %d", s.name, seed), func(t *testing.T) {
				c := newCompany(t, s, seed, length)
				c.run()
				counted := c.counted()
				t.Logf("%v: %d of %d pulls by CI and the cluster failed (%d of them new images), %d were outdated; "+
					"%d of %d pulls by laptops failed; %d pulls counted, %d needed; the copier got %d images",
					length, c.failed, c.pulls, c.news, c.outdated, c.laptopsFailed, c.laptopPulls, counted, len(c.needed), c.copied)
				if c.failed+c.outdated > 0 {
					t.Errorf("want no failed and no outdated pull; the first: %v", c.firstFailure)
				}
				if s.copier == "" && counted != len(c.needed) {
					t.Errorf("want as many counted pulls as the images in use need")
				}
				if s.copier != "" && c.copied == 0 {
					t.Errorf("want the copier to make progress too")
				}
			})
		}
	}
}

type companyScenario struct {
	name    string
	seeds   uint64
	runners int    // addresses of CI runners, and as many of nodes; 0: all share one
	need    int    // pulls that they need in a busy window
	copier  string // the User-Agent of the bulk copy; empty: there are no bots
	isLong  bool
}

// company is a schedule of events, and what came of them.
type company struct {
	*office
	companyScenario
	rand   *rand.Rand
	length time.Duration
	events []companyEvent

	ci, nodes, laptops []*officeClient
	kyverno            *officeClient
	current            map[string]*origintest.Image // the tags that CI and the cluster run, except while one is being released
	tags               []string                     // all that they have run

	needed                             map[string]bool // manifests of the platforms that were run
	pulls, news, failed, outdated      int
	laptopPulls, laptopsFailed, copied int
	firstFailure                       error
}

type companyEvent struct {
	at time.Duration
	do func()
}

var bothPlatforms = []string{"linux/amd64", "linux/arm64"}

func newCompany(t *testing.T, s companyScenario, seed uint64, length time.Duration) *company {
	c := &company{office: newOffice(t, ""), companyScenario: s, rand: rand.New(rand.NewPCG(seed, 55)), length: length,
		current: map[string]*origintest.Image{}, needed: map[string]bool{}}
	for i := range 8 {
		c.ci = append(c.ci, c.client(fmt.Sprintf("10.1.0.%d", 1+min(i, s.runners)), []string{agentDocker, agentPodman}[i%2]))
		c.nodes = append(c.nodes, c.client(fmt.Sprintf("10.%d.0.%d", 1+min(1, s.runners), 1+min(i, s.runners)), agentContainerd))
		c.laptops = append(c.laptops, c.client(fmt.Sprintf("10.3.0.%d", 1+i), agentDocker))
	}
	c.scheduleWork()
	if s.copier != "" {
		c.scheduleBots()
	}
	return c
}

func (c *company) at(at time.Duration, do func()) { c.events = append(c.events, companyEvent{at, do}) }

// every schedules an event at regular times.
func (c *company) every(first, period time.Duration, do func(at time.Duration)) {
	for at := first; at < c.length; at += period {
		c.at(at, func() { do(at) })
	}
}

func (c *company) run() {
	slices.SortStableFunc(c.events, func(a, b companyEvent) int { return int(min(max(a.at-b.at, -1), 1)) })
	began := time.Now()
	for _, e := range c.events {
		time.Sleep(time.Until(began.Add(e.at)))
		e.do()
	}
}

func anyOf[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] }

// isBusy reports whether a time is within the working hours of a week that begins on Monday.
func isBusy(at time.Duration) bool {
	hour := int(at.Hours())
	return hour/24 < 5 && hour%24 >= 6 && hour%24 < 20
}

func (c *company) scheduleWork() {
	const untilDeployed = 6 * time.Minute // by then the tag's TTL has passed
	for at := time.Duration(0); at < c.length; at += hubWindow/time.Duration(c.need) + time.Second {
		if at > 0 && !isBusy(at) && c.rand.IntN(5) > 0 {
			continue
		}
		var img *origintest.Image
		name := fmt.Sprintf("acme/app%d:v%d", c.rand.IntN(20), c.rand.IntN(3)) // new at first, and then moved
		platforms := anyOf(c.rand, [][]string{nil, bothPlatforms, bothPlatforms})
		c.at(at, func() {
			delete(c.current, name)
			img = c.publish(name, platforms...)
		})
		c.at(at+untilDeployed, func() {
			c.current[name], c.news = img, c.news+1
			if !slices.Contains(c.tags, name) {
				c.tags = append(c.tags, name)
			}
			c.deploy(name)
		})
	}
	c.every(10*time.Minute, 10*time.Minute, func(time.Duration) { c.deploy(anyOf(c.rand, c.tags)) })
	c.every(15*time.Minute, 45*time.Minute, func(at time.Duration) {
		if !isBusy(at) {
			return
		}
		name := fmt.Sprintf("library/tool%d:latest", c.laptopPulls)
		img := c.publish(name, bothPlatforms...)
		c.laptopPulls, c.needed[img.Variants[1].Manifest.Digest.String()] = c.laptopPulls+1, true
		if _, err := anyOf(c.rand, c.laptops).pull(name, "arm64"); err != nil {
			c.laptopsFailed++
		}
	})
}

// deploy has a runner and a node pull a tag.
func (c *company) deploy(name string) {
	img := c.current[name]
	if img == nil {
		return
	}
	c.needed[img.Variants[0].Manifest.Digest.String()] = true
	for _, client := range []*officeClient{anyOf(c.rand, c.ci), anyOf(c.rand, c.nodes)} {
		c.pulls++
		digest, err := client.pull(name)
		if err != nil {
			c.failed++
		} else if digest != img.Top.Digest.String() {
			c.outdated, err = c.outdated+1, fmt.Errorf("%s is outdated", name)
		}
		if c.firstFailure == nil && err != nil {
			c.firstFailure = fmt.Errorf("%v: %w", time.Now(), err)
		}
	}
	if c.kyverno != nil {
		repo, _, _ := strings.Cut(name, ":")
		c.kyverno.get(name)
		c.kyverno.get(repo + ":sha256-" + img.Top.Digest.Hex() + ".sig")
	}
}

func (c *company) scheduleBots() {
	c.kyverno = c.client("10.2.1.1", agentKyverno)
	renovate, trivy, typo := c.client("10.4.0.1", agentRenovate), c.client("10.4.0.2", agentTrivy), c.nodes[0]
	c.every(2*time.Hour, 24*time.Hour, func(time.Duration) { // it also scans base images that nobody runs, which move daily
		for i := range 10 {
			c.publish(fmt.Sprintf("library/base%d:latest", i))
			_, _ = trivy.pull(fmt.Sprintf("library/base%d:latest", i))
		}
		for _, name := range c.tags {
			_, _ = trivy.pull(name)
		}
	})
	c.every(3*time.Hour, 3*time.Hour, func(time.Duration) {
		for i := range 10 {
			c.publish(fmt.Sprintf("library/base%d:latest", i))
			renovate.head(fmt.Sprintf("library/base%d:latest", i))
		}
		for _, name := range c.tags {
			renovate.head(name)
		}
	})
	c.hub.When(origintest.Repo("acme/tpyo")).Status(http.StatusUnauthorized)
	c.every(time.Hour, 5*time.Minute, func(time.Duration) { typo.head("acme/tpyo:v1") })

	// The copy begins at a random moment of the working days, and is started again every half hour until it has all tags.
	const tags = 100
	copier := c.client("10.4.0.3", c.copier)
	for i := range tags {
		c.publish(fmt.Sprintf("library/python:3.%d", i), bothPlatforms...)
	}
	first := 10*time.Minute + time.Duration(c.rand.Int64N(int64(c.length*4/7)))
	c.every(first, 30*time.Minute, func(time.Duration) {
		for ; c.copied < tags; c.copied++ {
			if _, err := copier.pull(fmt.Sprintf("library/python:3.%d", c.copied), "amd64", "arm64"); err != nil {
				return
			}
		}
	})
}
