package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// cluster is some tidepools that share their cache.
type cluster struct {
	t       *testing.T
	secret  string
	gossip  []string
	args    []string // of each, besides
	binary  string   // see tidepool
	members []*tidepool
	zones   int // over which the members are spread; 0: they have none
}

// gather starts n members over an upstream, and waits until each sees all.
func gather(t *testing.T, n int, upstream string, args ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, args: args, secret: filepath.Join(t.TempDir(), "secret")}
	must(t, os.WriteFile(c.secret, []byte("a secret of this test, of more than 16 bytes\n"), 0o600))
	for range n {
		c.start(upstream)
	}
	c.settle(n)
	return c
}

// start starts one more.
func (c *cluster) start(upstream string) *tidepool {
	c.t.Helper()
	at := address(c.t)
	args := append([]string{"--upstream", "docker.io=" + upstream, "--cluster-bind", at, "--cluster-secret-file", c.secret}, c.args...)
	if c.zones > 0 {
		n := len(c.members)
		args = append(args, "--cluster-zone", fmt.Sprintf("zone%d/node%d", n%c.zones, n))
	}
	for _, other := range c.gossip {
		args = append(args, "--join", other)
	}
	p := prepare(c.t, args...)
	p.binary = c.binary
	p.restart()
	c.gossip, c.members = append(c.gossip, at), append(c.members, p)
	return p
}

// settle waits until each that runs sees n that are ready.
func (c *cluster) settle(n int) {
	c.t.Helper()
	eventually(c.t, fmt.Sprintf("each member sees %d", n), func() bool {
		for _, p := range c.members {
			if p.Running() && ready(p) != n {
				return false
			}
		}
		return true
	})
}

// ready is how many members p holds to be ready.
func ready(p *tidepool) (n int) {
	res, err := http.Get("http://" + p.admin + "/api/v1/status")
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	var s struct {
		Cluster struct{ Members []struct{ State string } }
	}
	if json.NewDecoder(res.Body).Decode(&s) != nil {
		return 0
	}
	for _, m := range s.Cluster.Members {
		if m.State == "ready" {
			n++
		}
	}
	return n
}

// exclusions is how often some members, all of which are well and reach each other, have excluded one another, for one did
// not answer in the quarter of a second or more that it is given: on a busy machine a process may stand still for as long.
// What that one owns may be fetched once more then, which is all that the program promises.
func exclusions(t *testing.T, members ...*tidepool) (n int) {
	t.Helper()
	type doc struct {
		Cluster struct {
			Self    string
			Members []struct {
				Name   string
				Silent int
			}
		}
	}
	docs, well := make([]doc, len(members)), map[string]bool{}
	for i, p := range members {
		docs[i] = state[doc](t, p, "/api/v1/status")
		well[docs[i].Cluster.Self] = true
	}
	for _, d := range docs {
		for _, m := range d.Cluster.Members {
			if well[m.Name] {
				n += m.Silent
			}
		}
	}
	return n
}

// TestCluster has a herd pull through every one of three members, from a real registry, with real clients: each byte
// crosses the uplink once. Then a member joins, which costs nothing, and the registry goes, which nobody notices.
func TestCluster(t *testing.T) {
	t.Parallel()
	registry := open(t, t.TempDir(), false)
	k := &kitchen{t: t, repo: "library/shared", seed: 91 << 32}
	var images []*image
	for i := range 6 {
		mine := k.oci(own(), types.OCILayer, 3, 200<<10)
		images = append(images, k.tag("docker.io", fmt.Sprint(i), mine, mine))
	}
	push(t, registry.addr, images...)
	registry.reached()
	c := gather(t, 3, "http://"+registry.addr)
	pull := func() {
		t.Helper()
		var all sync.WaitGroup
		for _, p := range c.members {
			for _, img := range images {
				for range 3 {
					all.Go(func() {
						if err := pullAll(p.addr + "/" + img.repo + ":" + img.tag); err != nil {
							t.Error(err)
						}
					})
				}
			}
		}
		all.Wait()
	}
	pull()
	registry.awaitLayers(t, images...)
	excluded := exclusions(t, c.members...)
	times := map[string]int{}
	for _, r := range registry.reached() {
		if r.status == http.StatusOK && (r.blob() || r.manifest()) {
			times[r.path]++
		}
	}
	for path, n := range times {
		if n > 1+excluded {
			t.Errorf("%s was fetched %d times; excluded: %d", path, n, excluded)
		}
	}
	if len(times) != 6*5 {
		t.Errorf("%d things were fetched of %d", len(times), 6*5)
	}
	c.start("http://" + registry.addr)
	c.settle(4)
	pull()
	again := slices.DeleteFunc(registry.reached(), func(r request) bool { return !r.blob() })
	if excluded = exclusions(t, c.members...) - excluded; len(again) > excluded*len(times) {
		t.Errorf("after a member has joined: %v; excluded: %d", again, excluded)
	}
	registry.stop(t)
	pull()
	pulling := clients[1:2]
	if testenv.Long {
		pulling = clients
	}
	for i, cl := range pulling {
		t.Run(cl.name, func(t *testing.T) {
			client := cl.start(t, c.members[i%len(c.members)].addr)
			if why := client.cannot(images[0]); why != "" {
				t.Skip(why)
			}
			client.pull(t, images[0])
		})
	}
	digest := images[0].layers[0]
	owners := map[string]bool{}
	for _, p := range c.members {
		code, out := p.tells(t, "ring", digest)
		owner := regexp.MustCompile(digest + ` +(\S+) `).FindStringSubmatch(out)
		if code != 0 || owner == nil {
			t.Fatalf("%d\n%s", code, out)
		}
		owners[owner[1]] = true
	}
	if len(owners) != 1 {
		t.Errorf("%s is owned by %v", digest, owners)
	}
	if code, out := c.members[0].tells(t, "status"); code != 0 || strings.Count(out, " ready\n") != 4 {
		t.Errorf("%d\n%s", code, out)
	}
}

// getOnce wants all of content, at the first try.
func getOnce(url string, want *origintest.Content) error {
	res, err := http.Get(url)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, res.Status)
	}
	return want.Compare(res.Body, 0, -1)
}
