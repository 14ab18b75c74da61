package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	bridge       = "br0"
	registryAddr = "10.77.0.1:5000"
	clientAddr   = "127.0.0.1:5000" // of each member, in its own network
	adminAddr    = "127.0.0.1:5001"
	repository   = "library/app"
	startTime    = 2 * time.Minute
	packetSize   = "1500" // as on most networks
	secret       = "a secret of a bench, of more than sixteen bytes\n"
)

// fleet is the cluster and its registry.
type fleet struct {
	options
	origin *origintest.Origin
	server *http.Server
	nodes  []*node
}

// node is one member, behind its agent.
type node struct {
	i     int
	agent *programtest.Process
	pid   int // of the member
	in    io.WriteCloser
	mu    sync.Mutex
	to    *json.Encoder
	from  *json.Decoder
	ended bool
}

func (n *node) addr() string { return fmt.Sprintf("10.77.1.%d", n.i+1) }
func (n *node) name() string { return "m" + strconv.Itoa(n.i) }

// do has the agent do something.
func (n *node) do(o order) (float64, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.to.Encode(o); err != nil {
		return 0, err
	}
	var r reply
	if err := n.from.Decode(&r); err != nil {
		return 0, fmt.Errorf("%s: the agent has ended: %w", n.name(), err)
	}
	if r.Error != "" {
		return 0, fmt.Errorf("%s: %s: %s", n.name(), o.Do, r.Error)
	}
	return r.Value, nil
}

// gather starts the registry and the members.
func gather(ctx context.Context, o options) (*fleet, error) {
	c := &fleet{options: o, origin: origintest.New()}
	if err := errors.Join(command("ip", "link", "add", bridge, "type", "bridge"), command("ip", "addr", "add", "10.77.0.1/16", "dev", bridge),
		command("ip", "link", "set", bridge, "up"), os.WriteFile(filepath.Join(o.Dir, "secret"), []byte(secret), 0o600)); err != nil {
		return c, err
	}
	line, err := net.Listen("tcp", registryAddr)
	if err != nil {
		return c, err
	}
	c.server = c.origin.Server()
	go func() { _ = c.server.Serve(line) }()
	for i := range o.nodes {
		n, err := c.connect(i)
		if err != nil {
			return c, err
		}
		if err := c.start(n); err != nil {
			return c, err
		}
	}
	return c, c.settle(ctx)
}

// connect starts an agent in a network namespace of its own, and links it with the bridge.
func (c *fleet) connect(i int) (*node, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	n, cmd := &node{i: i}, exec.Command(self, agentMode)
	cmd.Stderr = os.Stderr
	if err := ownNetwork(cmd); err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if n.in, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if n.agent, err = programtest.Start(cmd, ""); err != nil {
		return nil, err
	}
	c.nodes = append(c.nodes, n)
	n.to, n.from = json.NewEncoder(n.in), json.NewDecoder(out)
	rate := c.rate
	if c.slow && i == 1 {
		rate /= 10
	}
	here := "v" + strconv.Itoa(i)
	if err := errors.Join(command("ip", "link", "add", here, "type", "veth", "peer", "name", "eth0", "netns", strconv.Itoa(cmd.Process.Pid)),
		command("ip", "link", "set", here, "master", bridge, "mtu", packetSize, "up"), limit(here, rate, switchQueue)); err != nil {
		return nil, err
	}
	_, err = n.do(order{Do: "link", Addr: n.addr() + "/16", Rate: rate})
	return n, err
}

func (c *fleet) file(n *node, suffix string) string { return filepath.Join(c.Dir, n.name()+suffix) }

func (c *fleet) start(n *node) error {
	s := programtest.Server{Binary: c.Binary, Dir: c.file(n, ""), Listen: clientAddr, Admin: adminAddr,
		Config: fmt.Sprintf("cluster: {name: %s}\nupstreams: {docker.io: {endpoints: ['http://%s']}}\n", n.name(), registryAddr),
		Flags: []string{"--cluster-bind", n.addr() + ":7946", "--cluster-secret-file", filepath.Join(c.Dir, "secret"),
			"--log-level", "warn", "--disk", "4GiB"},
		Env: []string{"GOMAXPROCS=1"}, // more threads would only wake each other
	}
	if c.old != "" && n.i%2 == 1 {
		s.Binary = c.old
	}
	if n.i > 0 {
		s.Flags = append(s.Flags, "--join", c.nodes[0].addr()+":7946")
	}
	cmd, err := s.Command()
	if err != nil {
		return err
	}
	pid, err := n.do(order{Do: "start", Args: cmd.Args, Env: cmd.Env, Log: c.file(n, ".log")})
	n.pid, n.ended = int(pid), false
	return err
}

// settle waits until each member sees all of them as ready.
func (c *fleet) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	for _, n := range c.nodes {
		for {
			if seen, err := n.do(order{Do: "members"}); err == nil && int(seen) == len(c.nodes) {
				break
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				log, _ := os.ReadFile(c.file(n, ".log"))
				return fmt.Errorf("%s does not see %d members: %s", n.name(), len(c.nodes), log)
			}
		}
	}
	return nil
}

// revive starts the members that have ended.
func (c *fleet) revive(ctx context.Context) error {
	for _, n := range c.nodes {
		if n.ended {
			if err := c.start(n); err != nil {
				return err
			}
		}
	}
	return c.settle(ctx)
}

// least is the time that a link needs for the blob.
func (c *fleet) least() float64 { return float64(c.size*8) / float64(c.rate) }

// rollout has all members pull a new blob.
func (c *fleet) rollout(ctx context.Context, seed uint64) (r result, err error) {
	blob := c.origin.PutBlob(repository, origintest.Synthetic(seed, c.size))
	before, err := c.sent()
	if err != nil {
		return r, err
	}
	sent := registrySent()
	dying := c.dying(blob.Digest())
	digest := blob.Digest().String()
	pull := order{Do: "pull", URL: "http://" + clientAddr + "/v2/" + repository + "/blobs/" + digest, Hash: digest}
	var mu sync.Mutex
	var all sync.WaitGroup
	var times []float64
	for _, n := range c.nodes {
		all.Go(func() {
			took, err := n.do(pull)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case slices.Contains(dying, n):
			case err != nil:
				r.failed++
				fmt.Fprintln(os.Stderr, err)
			default:
				times = append(times, took/c.least())
			}
		})
	}
	if len(dying) > 0 {
		time.Sleep(time.Duration(c.least() / 2 * float64(time.Second)))
		for _, n := range dying {
			c.end(n)
		}
	}
	all.Wait()
	if ctx.Err() != nil {
		return r, ctx.Err()
	}
	r.registry = (registrySent() - sent) / float64(c.size)
	after, err := c.sent()
	if err != nil {
		return r, err
	}
	for n, bytes := range after {
		r.busiest = max(r.busiest, (bytes-before[n])/float64(c.size))
	}
	slices.Sort(times)
	if len(times) > 0 {
		r.median, r.last = times[len(times)/2], times[len(times)-1]
		if c.slow { // the others count
			r.last = times[len(times)-2]
		}
	}
	return r, nil
}

// dying returns the members that end in the middle.
func (c *fleet) dying(blob content.Digest) (list []*node) {
	var ring []cluster.Member
	for _, n := range c.nodes {
		ring = append(ring, cluster.Member{Name: n.name(), Weight: 1, State: cluster.Ready})
	}
	owner := cluster.NewRing(ring).Owners(cluster.KeyOf(content.Ref{Registry: "docker.io", Repo: repository, Digest: blob}), 1)[0].Name
	for _, n := range c.nodes {
		if n.name() == owner && c.owner || n.name() != owner && len(list) < c.kill {
			list = append(list, n)
		}
	}
	return list
}

// end ends the process of a member, while its agent waits for the pull.
func (c *fleet) end(n *node) {
	n.ended = true
	_ = syscall.Kill(n.pid, syscall.SIGKILL)
}

// sent returns how many bytes each running member has sent to others.
func (c *fleet) sent() (map[*node]float64, error) {
	all := map[*node]float64{}
	for _, n := range c.nodes {
		if n.ended {
			continue
		}
		bytes, err := n.do(order{Do: "sent"})
		if err != nil {
			return nil, err
		}
		all[n] = bytes
	}
	return all, nil
}

func (c *fleet) stop() error {
	for _, n := range c.nodes {
		_ = n.in.Close() // the agent ends its program, and then itself
	}
	for _, n := range c.nodes {
		_ = n.agent.Wait()
	}
	if c.server == nil {
		return nil
	}
	return c.server.Close()
}

// registrySent returns how many bytes the registry has sent, with the headers of the network. What is still in the queue of a
// connection that is closed was not sent.
func registrySent() (n float64) {
	text, _ := os.ReadFile("/proc/self/net/dev")
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 9 && f[0] == bridge+":" {
			n, _ = strconv.ParseFloat(f[9], 64)
		}
	}
	return n
}
