package scenario

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// newOfficeWithAccount is a teamOffice with the paid account acme, further keys for docker.io, and further sections of the configuration.
func newOfficeWithAccount(t *testing.T, keys, sections string) *office {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	o := teamOffice.start(t, fmt.Sprintf("upstreams: {docker.io: {cleartext_login: true, credentials: [{username: acme, password_file: %q}], %s}}\n%s",
		password, keys, sections))
	o.hub.RateLimit(1_000_000, hubWindow, "192.0.2.7")
	o.hub.RequireToken(origintest.TokenServer{})
	o.hub.Account("acme", "secret")
	return o
}

// cachedLoad is traffic that the cache could answer by itself, although tidepool likes to ask the registry first.
type cachedLoad struct {
	name     string
	keys     string // of docker.io
	sections string
	images   int
	image    string        // the format of an image's name
	idle     time.Duration // between the first pulls and the load
	// isPrivate is for requests that only private images need. Everybody may pull those here.
	isPrivate bool
	// prepare replaces the first pull of an image, and use is one request of the load. Without use, the load is tidepool's own.
	prepare func(c *officeClient, name string)
	use     func(c *officeClient, name string, image *origintest.Image) answered
	// leftToNodes is how many requests a minute new images must find unused.
	leftToNodes int
}

func headOfTag(c *officeClient, name string, _ *origintest.Image) answered { return c.head(name) }

// cachedLoads has each kind of request that tidepool sends although it could answer from the cache.
var cachedLoads = []cachedLoad{
	{name: "tags that are revalidated on every pull", images: 3, image: "acme/app%d:1", use: headOfTag, leftToNodes: 40},
	{name: "expired tags", images: 300, image: "library/app:%d", idle: time.Hour, use: headOfTag, leftToNodes: 40},
	{name: "expired tags that each need a token", images: 150, image: "library/app%d:1", idle: time.Hour, use: headOfTag, leftToNodes: 40},
	{
		name: "expired tags of a client with a share", keys: `shares: [{who: "network:10.1.0.0/16", share: 80%}]`,
		images: 150, image: "library/app:%d", idle: time.Hour, use: headOfTag, leftToNodes: 30,
	},
	{
		name: "expired tags within their grace period", sections: `tags: [{match: "**", fresh: 1m, grace: 1d}]`,
		images: 150, image: "library/app:%d", idle: time.Hour, use: headOfTag, leftToNodes: 30,
	},
	{
		name: "build caches", images: 3, image: "library/cache%d:1", use: headOfTag, leftToNodes: 40,
		prepare: func(c *officeClient, name string) {
			repo, tag, _ := strings.Cut(name, ":")
			config := c.hub.PutBlob(repo, origintest.Bytes([]byte("{}")))
			c.hub.PutManifest(repo, tag, origintest.OCIManifest, origintest.Bytes(fmt.Appendf(nil,
				`{"schemaVersion":2,"mediaType":%q,"config":{"mediaType":"application/vnd.buildkit.cacheconfig.v0","digest":%q,"size":2},"layers":[]}`,
				origintest.OCIManifest, config.Digest())))
			c.get(name).is(c.t, http.StatusOK)
		},
	},
	{
		name: "expired permissions", images: 150, image: "acme/app:%d", idle: 25 * time.Hour, leftToNodes: 40,
		isPrivate: true, sections: "access: {pull_private: anyone}",
		prepare: func(c *officeClient, name string) {
			if _, err := c.client("10.5.0.1", "oras/1.2").pull(name); err != nil { // so that it is not in use, and nothing renews it
				c.t.Fatal(err)
			}
		},
		use: func(c *officeClient, _ string, image *origintest.Image) answered {
			return c.request(http.MethodGet, "blobs", "acme/app:"+image.Blobs[0].Digest.String())
		},
	},
	{
		name: "expired tag lists", images: 100, image: "library/app%d:1", idle: time.Hour, leftToNodes: 30,
		prepare: func(c *officeClient, name string) { listTagsOf(c, name, nil).is(c.t, http.StatusOK) }, use: listTagsOf,
	},
	{
		name: "expired referrers lists", images: 150, image: "library/app:%d", idle: time.Hour, leftToNodes: 40,
		prepare: func(c *officeClient, name string) {
			c.request(http.MethodGet, "referrers", "library/app:"+c.get(name).header.Get("Docker-Content-Digest")).is(c.t, http.StatusOK)
		},
		use: func(c *officeClient, _ string, image *origintest.Image) answered {
			return c.request(http.MethodGet, "referrers", "library/app:"+image.Top.Digest.String())
		},
	},
	{
		name: "confirmations and checks of images in use", images: 100, image: "acme/app%d:1", idle: 7*time.Hour + 50*time.Minute, leftToNodes: 30,
		isPrivate: true, sections: "access: {pull_private: anyone}",
	},
	{
		name: "tags that a quarantine follows", sections: `admit: {rules: [{on: "docker.io/library/**", age: 3d, if_none: serve}]}`,
		images: 150, image: "library/app:%d", idle: 6*time.Hour + 25*time.Minute, leftToNodes: 30,
	},
}

func listTagsOf(c *officeClient, name string, _ *origintest.Image) answered {
	repo, _, _ := strings.Cut(name, ":")
	return c.request(http.MethodGet, "tags", repo+":list")
}

// run caches the images, and then uses them three times a second for some time. Every 40 seconds, the same node pulls a new image, which
// must not wait.
func (l cachedLoad) run(t *testing.T, o *office, length time.Duration, mayFail func() bool) (slowest time.Duration) {
	node, other := o.client("10.1.0.1", agentContainerd), o.client("10.1.0.2", agentContainerd)
	var images []*origintest.Image
	for i := range l.images {
		name := fmt.Sprintf(l.image, i)
		images = append(images, o.publish(name))
		if repo, _, _ := strings.Cut(name, ":"); l.isPrivate {
			o.hub.Private(repo)
		}
		if l.prepare != nil {
			l.prepare(node, name)
		} else if _, err := other.pull(name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
	}
	time.Sleep(l.idle)
	o.hub.Forget()
	var running sync.WaitGroup
	took := make([]time.Duration, 3*length/time.Second)
	for i := range took {
		if n := i % l.images; l.use != nil {
			running.Go(func() {
				a := l.use(node, fmt.Sprintf(l.image, n), images[n])
				a.is(t, http.StatusOK)
				took[i] = a.took
			})
		}
		if i%120 == 119 {
			name, began := fmt.Sprintf("library/new%d:1", i), time.Now()
			o.hub.PutImage(strings.TrimSuffix(name, ":1"), "1", origintest.Spec{
				Seed: uint64(1e6 + i), Layers: slices.Repeat([]origintest.Layer{{Size: 64, Form: origintest.Raw}}, l.leftToNodes/2-7),
			})
			running.Go(func() {
				if _, err := node.pull(name); (err != nil || time.Since(began) > time.Second) && !mayFail() {
					t.Errorf("%s took %v with the error %v, want it immediately", name, time.Since(began), err)
				}
			})
		}
		time.Sleep(time.Second / 3)
	}
	running.Wait()
	return slices.Max(took)
}

func TestOptionalRequestsNeverDelayANewImage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for i, l := range cachedLoads {
		bubble(t, l.name, func(t *testing.T) {
			testenv.ExtendedUnless(t, i == 0)
			length := 4 * time.Minute
			if l.use == nil { // its rounds begin within this time
				length = 40 * time.Minute
			}
			o := newOfficeWithAccount(t, "requests: 100/m, "+l.keys, l.sections)
			slowest := l.run(t, o, length, func() bool { return false })
			optional := o.hub.Count(origintest.Where(func(r *origintest.Request) bool { return r.Repo != "" && !strings.Contains(r.Repo, "/new") }))
			t.Logf("%d requests for cached content in %v; the slowest response took %v", optional, length, slowest)
			if optional < 20 {
				t.Errorf("the registry got %d requests for cached content, want the load to reach it", optional)
			}
			if isList := strings.Contains(l.name, "tag lists"); slowest > 0 && !isList {
				t.Errorf("a cached response took %v, want none to wait for the limit", slowest)
			}
		})
	}
}

func TestOnlyTheFirstBanHappens(t *testing.T) {
	t.Parallel()
	for i, l := range cachedLoads[:2] {
		bubble(t, l.name, func(t *testing.T) {
			testenv.Extended(t)
			o := newOfficeWithAccount(t, "", "")
			o.hub.Ban(100, time.Minute, time.Minute)
			if l.idle = time.Hour; i > 0 {
				l.images = 600 // their TTL of five minutes makes that 120 requests a minute
			}
			firstBanIsOver := time.Now().Add(time.Duration(l.images)*10*time.Second + l.idle + 3*time.Minute)
			length := 8 * time.Minute
			if i == 0 && testenv.Long { // past the hour for which these tags have the usual TTL
				length = 70 * time.Minute
			}
			l.run(t, o, length, func() bool { return time.Now().Before(firstBanIsOver) })
			if bans := o.hub.Bans(); bans != 1 {
				t.Errorf("got %d bans, want one", bans)
			}
		})
	}
}

func TestTagsStayCurrentUnderARequestLimit(t *testing.T) {
	t.Parallel()
	wantCurrent := func(t *testing.T, node *officeClient, name string) {
		t.Helper()
		want := node.publish(name).Top.Digest.String()
		if got, err := node.pull(name); got != want {
			t.Errorf("got %s with the error %v, want the image that %s has just moved to", got, err, name)
		}
	}
	// useUp leaves fewer than half of the requests.
	useUp := func(node *officeClient) {
		for i := range 10 {
			wantCurrent(node.t, node, fmt.Sprint("library/new:", i))
		}
		for range 60 {
			node.head("acme/app:1")
		}
	}
	bubble(t, "with headroom, a push is visible immediately", func(t *testing.T) {
		node := newOfficeWithAccount(t, "requests: 100/m", "").client("10.1.0.1", agentContainerd)
		wantCurrent(t, node, "acme/app:1")
		wantCurrent(t, node, "acme/app:1")
		useUp(node)
		time.Sleep(2 * time.Minute)
		wantCurrent(t, node, "acme/app:1")
	})
	bubble(t, "without it, an expired tag is still revalidated", func(t *testing.T) {
		node := newOfficeWithAccount(t, "requests: 100/m", "").client("10.1.0.1", agentContainerd)
		wantCurrent(t, node, "acme/app:1")
		wantCurrent(t, node, "library/old:1")
		time.Sleep(time.Hour)
		useUp(node)
		wantCurrent(t, node, "library/old:1")
	})
	bubble(t, "fresh: never does not yield", func(t *testing.T) {
		node := newOfficeWithAccount(t, "requests: 100/m", `tags: [{match: "docker.io/acme/**", fresh: never}]`).client("10.1.0.1", agentContainerd)
		wantCurrent(t, node, "acme/app:1")
		for range 80 {
			node.head("acme/app:1")
		}
		wantCurrent(t, node, "acme/app:1")
	})
}

func TestCrawlerLeavesTheReserveToNodes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const agentGo = "Go-http-client/1.1"
	// readConfig reads what an update bot or an admission controller needs of an image.
	readConfig := func(c *officeClient, name string) bool {
		image := c.publish(name)
		repo, _, _ := strings.Cut(name, ":")
		return c.get(name).status == http.StatusOK &&
			c.request(http.MethodGet, "blobs", repo+":"+image.Variants[0].Config.Digest.String()).status == http.StatusOK
	}
	pull := func(c *officeClient, name string) bool {
		c.publish(name)
		_, err := c.pull(name)
		return err == nil
	}
	for name, c := range map[string]struct {
		image string
		pause time.Duration
		read  func(*officeClient, string) bool
		want  int
	}{
		"an update bot":                         {"acme/app:%d", 0, readConfig, hubLimit * 9 / 10},
		"an admission controller":               {"acme/app%d:1", 0, readConfig, hubLimit},
		"one that sees a deployment per minute": {"acme/app:%d", time.Minute, readConfig, hubLimit},
		"a tool that reads layers":              {"acme/app:%d", 0, pull, hubLimit},
	} {
		bubble(t, name, func(t *testing.T) {
			o := newOffice(t, "")
			client, got := o.client("10.4.0.1", agentGo), 0
			for i := range 110 {
				if c.read(client, fmt.Sprintf(c.image, i)) {
					got++
				}
				time.Sleep(c.pause)
			}
			if got != c.want {
				t.Errorf("it has read %d images, want %d", got, c.want)
			}
			for i := range hubLimit - c.want {
				if !pull(o.client("10.1.0.1", agentContainerd), fmt.Sprint("acme/app:new", i)) {
					t.Errorf("a node is denied its new image number %d", i+1)
				}
			}
		})
	}
}
