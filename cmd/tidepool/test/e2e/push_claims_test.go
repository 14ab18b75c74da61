package e2e

import (
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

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
	immutable, mutable := 4, 2 // repositories, with three tags each
	if testenv.Long {
		immutable, mutable = 20, 10
	}
	c.clients = sim.NewClients(immutable, mutable, "a", func() []sim.Target {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.serving
	})
	eventually(c.t, "all tags are pushed", func() bool { return c.clients.PushAll(c.random) == 0 })
	return c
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
