package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/test/sim"
)

// checked is a cluster whose answers to pushes, pulls and deletions are checked as those of the simulation are.
type checked struct {
	*cluster
	clients *sim.Clients
	random  *rand.Rand

	mu      sync.Mutex
	serving []sim.Target
}

// target is a member as the clients see it.
type target string

func (m target) Name() string { return string(m) }

func (m target) Answer(w http.ResponseWriter, r *http.Request) bool {
	r.URL.Host, r.Host, r.RequestURI = string(m), string(m), ""
	if r.ContentLength == 0 { // net/http would send a chunked body if it took over 200 ms to find this one empty
		r.Body = http.NoBody
	}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	_, err = io.Copy(w, res.Body)
	return err == nil
}

const nowhere = "http://127.0.0.1:1"

// checkedCluster starts n members of a program, this one if it is "", and pushes immutable tags and others.
func checkedCluster(t *testing.T, n int, binary string) *checked {
	return checkedZones(t, n, 0, binary)
}

// checkedZones is checkedCluster with members in several zones.
func checkedZones(t *testing.T, n, zones int, binary string) *checked {
	config := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(config, []byte(`push: {rules: [{on: "`+sim.HostedRegistry+`/releases/**", immutable: true}]}`), 0o600))
	c := &checked{cluster: gather(t, 0, nowhere, "--hosted", sim.HostedRegistry, "--config", config, "--log-level", "warn")}
	c.binary, c.random = binary, rand.New(rand.NewPCG(1, 2))
	c.zones = zones
	c.grow(n)
	c.newClients("a")
	return c
}

func (c *checked) newClients(suffix string) {
	immutable, mutable := 4, 2 // repositories, with three tags each
	if testenv.Long {
		immutable, mutable = 20, 10
	}
	c.clients = sim.NewClients(immutable, mutable, suffix, func() []sim.Target {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.serving
	})
	eventually(c.t, "all tags are pushed", func() bool { return c.clients.PushAll(c.random) == 0 })
}

// serve has the clients ask these members.
func (c *checked) serve(members ...*tidepool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serving = nil
	for _, m := range members {
		c.serving = append(c.serving, target(m.addr))
	}
}

func (c *checked) grow(n int) {
	for len(c.members) < n {
		c.start(nowhere)
		c.serve(c.members...)
	}
	c.settle(n)
}

// during has clients send random requests while something happens.
func (c *checked) during(event func()) {
	stop := make(chan struct{})
	var clients sync.WaitGroup
	defer clients.Wait()
	defer close(stop)
	for i := range uint64(3) {
		clients.Go(func() { c.clients.Run(rand.New(rand.NewPCG(i, i)), 50*time.Millisecond, stop) })
	}
	c.clients.Event()
	event()
}

// tryAll pushes another image to each tag and pulls everything, until all of that is answered.
func (c *checked) tryAll() {
	eventually(c.t, "all requests are answered", func() bool { return c.clients.PushAll(c.random)+c.clients.PullAll(c.random) == 0 })
}

func (c *checked) check() {
	r := c.clients.Result()
	c.t.Logf("%d wrong; %d of %d requests refused, for %.1f s; longest wait %.1f s", len(r.Faults), r.Refused, r.Requests,
		r.LastRefusal.Seconds(), r.Longest.Seconds())
	for _, fault := range r.Faults {
		c.t.Error(fault)
	}
}

// TestPushedImagesStayRight checks that no immutable tag is replaced, no image is lost or not found, and no deleted tag comes back.
func TestPushedImagesStayRight(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for _, event := range []struct {
		name    string
		members int
		long    bool
		happen  func(c *checked)
	}{
		{"1 to 2", 1, false, func(c *checked) { c.grow(2) }},
		{"3 to 4", 3, true, func(c *checked) { c.grow(4) }},
		{"2 to 10", 2, true, func(c *checked) { c.grow(10) }},
		{"one killed", 3, true, func(c *checked) {
			c.members[0].Kill()
			c.serve(c.members[1:]...)
		}},
		{"one frozen", 3, false, func(c *checked) {
			c.serve(c.members[1:]...)
			must(c.t, c.members[0].Cmd.Process.Signal(syscall.SIGSTOP))
			defer c.serve(c.members...)
			defer c.members[0].Cmd.Process.Signal(syscall.SIGCONT)
			c.tryAll()
		}},
		{"all stopped and started", 3, true, func(c *checked) {
			c.serve()
			for _, m := range c.members {
				must(c.t, m.Cmd.Process.Signal(syscall.SIGTERM))
			}
			for _, m := range c.members {
				m.wait(c.t)
			}
			for i, m := range c.members {
				m.restart()
				c.serve(c.members[:i+1]...)
			}
		}},
	} {
		if event.long && !testenv.Long {
			continue
		}
		t.Run(event.name, func(t *testing.T) {
			t.Parallel()
			c := checkedCluster(t, event.members, "")
			c.during(func() {
				event.happen(c)
				c.tryAll()
			})
			c.check()
		})
	}
}

// TestLostMember kills the first of two members, and goes on without it by the command that the refusal names.
func TestLostMember(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	c := checkedCluster(t, 2, "")
	nameOf := func(m *tidepool) string { return state[struct{ Self string }](t, m, "/api/v1/ring").Self }
	slices.SortFunc(c.members, func(a, b *tidepool) int { return strings.Compare(nameOf(a), nameOf(b)) })
	dead, name, other := c.members[0], nameOf(c.members[0]), c.members[1]
	bin, err := program()
	must(t, err)
	command := func(args ...string) (string, error) { return try(nil, bin, append(args, "--admin", other.admin)...) }
	if _, err := command("ring", "--lost", name); err == nil || !strings.Contains(err.Error(), "nothing is waiting") {
		t.Errorf("a member that runs is lost: %v", err)
	}
	dead.Kill()
	c.serve(other)
	for _, what := range []string{"ring", "status"} {
		eventually(t, what+" says what to do", func() bool {
			out, _ := command(what)
			return strings.Contains(out, "tidepool ring --lost "+name) && strings.Contains(out, "are rejected")
		})
	}
	out, err := command("ring", "--lost", name)
	if err != nil || strings.Contains(out, "MISSING") {
		t.Fatalf("%v: %s", err, out)
	}
	c.tryAll()
	other.Kill()
	other.restart() // it still knows
	c.tryAll()
	dead.restart()
	c.settle(2)
	eventually(t, "the two have met", func() bool {
		return state[struct{ Pushes struct{ Missing []any } }](t, dead, "/api/v1/ring").Pushes.Missing == nil
	})
	c.serve(c.members...)
	c.tryAll()
	c.check()
}

// TestUpgradeWithPushes upgrades three members one after the other while clients push, from each program in TIDEPOOL_EARLIER. The step upgrade
// of .ci/run builds these.
func TestUpgradeWithPushes(t *testing.T) {
	for earlier := range strings.FieldsSeq(os.Getenv("TIDEPOOL_EARLIER")) {
		t.Run(filepath.Base(earlier), func(t *testing.T) {
			for _, m := range rollingRestart(t, earlier, earlier).members {
				m.Kill()
			}
			c := rollingRestart(t, earlier, "")
			c.newClients("b")
			c.during(func() { c.restartEach("") })
			c.tryAll()
			c.check()
		})
	}
}

func (c *checked) restartEach(binary string) {
	for _, m := range c.members {
		c.serve(slices.DeleteFunc(slices.Clone(c.members), func(other *tidepool) bool { return other == m })...)
		m.stop(c.t)
		m.binary = binary
		m.restart()
		c.settle(len(c.members))
		c.serve(c.members...)
		c.clients.PullAll(c.random)
	}
}

// rollingRestart starts members of one program, and each of them again as another. It logs how many answers were wrong meanwhile. After
// an upgrade, all tags that were acknowledged before or during it must be there.
func rollingRestart(t *testing.T, from, to string) *checked {
	c := checkedCluster(t, 3, from)
	c.clients.Earlier = true
	p := &pusher{t: t, members: c.members, client: &http.Client{Timeout: patience}, r: rand.New(rand.NewPCG(7, 7)),
		tags: map[string]string{}, failed: map[int]int{}, lenient: true}
	acknowledged := map[string]string{}
	push := func() {
		p.repo, p.names[0] = fmt.Sprintf("%s/releases/once%d", sim.HostedRegistry, p.r.IntN(30)), fmt.Sprint("v", p.r.Uint32())
		tag := p.names[0]
		p.push(tag)
		if p.tags[tag] != "" {
			acknowledged[p.repo+":"+tag] = p.tags[tag]
		}
	}
	for range 60 {
		push()
	}
	done := make(chan struct{})
	var pushing sync.WaitGroup
	pushing.Go(func() {
		for tick := time.Tick(200 * time.Millisecond); ; push() {
			select {
			case <-done:
				return
			case <-tick:
			}
		}
	})
	c.during(func() { c.restartEach(to) })
	close(done)
	pushing.Wait()
	r := c.clients.Result()
	t.Logf("to %s: %d wrong, %d of %d requests refused", filepath.Base(cmp.Or(to, "this version")), len(r.Faults), r.Refused, r.Requests)
	if to != "" {
		return c
	}
	for name, digest := range acknowledged {
		repo, tag, _ := strings.Cut(name, ":")
		var m struct{ Layers []struct{ Digest string } }
		body := download(t, c.members[0], "/v2/"+repo+"/manifests/"+tag)
		if err := json.Unmarshal(body, &m); err != nil || content.Sum(body).String() != digest {
			t.Fatalf("%s is %s, want %s", name, body, digest)
		}
		if layer := download(t, c.members[1], "/v2/"+repo+"/blobs/"+m.Layers[0].Digest); content.Sum(layer).String() != m.Layers[0].Digest {
			t.Errorf("the layer of %s is %s", name, layer)
		}
	}
	t.Logf("all %d acknowledged images are there", len(acknowledged))
	return c
}

// download returns the body of the first answer that is no refusal.
func download(t *testing.T, m *tidepool, path string) (body []byte) {
	eventually(t, path+" is answered", func() bool {
		w := httptest.NewRecorder()
		whole := target(m.addr).Answer(w, httptest.NewRequest(http.MethodGet, "http://tidepool"+path, nil))
		body = w.Body.Bytes()
		return whole && w.Code != http.StatusServiceUnavailable
	})
	return body
}
