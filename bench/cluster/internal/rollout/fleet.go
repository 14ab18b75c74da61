package rollout

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	bridge       = "br0"
	registryAddr = "10.77.0.1:5000"
	repository   = "library/app"
	slowMember   = 1 // with -slow

	// A host queues a thousand packets, as Linux does. With a shorter queue it would drop its own packets, and the result would only
	// show how TCP recovers from that.
	hostQueue = "burst 64kb limit 1514000"
	// switchQueue is the buffer of a port on a small switch.
	switchQueue = "burst 64kb limit 256kb"
)

// fleet is a cluster and its registry, connected by a bridge. Member i runs on host i.
type fleet struct {
	options
	origin   *origintest.Origin
	registry *http.Server
	hosts    []*rig.Namespace
	members  rig.Cluster
	direct   time.Duration // how long a lone pull from the registry takes
}

func hostAddr(i int) string { return fmt.Sprintf("10.77.1.%d", i+1) }

// start starts the registry and the members. The caller must stop them, even after an error.
func (f *fleet) start(ctx context.Context) error {
	f.origin = origintest.New()
	f.registry = f.origin.Server()
	if err := rig.Run("ip link add "+bridge+" type bridge", "ip addr add 10.77.0.1/16 dev "+bridge, "ip link set "+bridge+" up"); err != nil {
		return err
	}
	if err := rig.Run(f.route(bridge)); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", registryAddr)
	if err != nil {
		return err
	}
	go func() { _ = f.registry.Serve(listener) }() // until it is closed
	for i := range f.nodes {
		host, err := f.addHost(ctx)
		if err != nil {
			return err
		}
		m := rig.NewServer(f.Binary, filepath.Join(f.Dir, rig.MemberName(i)), "--log-level", "warn", "--disk", "4GiB")
		if f.zones > 1 {
			m.Flags = append(m.Flags, "--cluster-zone", fmt.Sprintf("zone-%d/%s", i%f.zones, rig.MemberName(i)))
		}
		if f.old != "" && i%2 == 1 {
			m.Binary = f.old
		}
		m.Config = fmt.Sprintf("upstreams: {docker.io: {endpoints: ['http://%s']}}\n", registryAddr)
		m.Env = []string{"GOMAXPROCS=1"} // more threads would only wake each other
		m.Gossip = hostAddr(i) + ":7946"
		m.MoveTo(host)
		f.members = append(f.members, m)
	}
	if err := f.members.Join(); err != nil {
		return err
	}
	return f.members.Start(ctx)
}

// addHost creates a namespace with a limited link to the bridge.
func (f *fleet) addHost(ctx context.Context) (*rig.Namespace, error) {
	host, err := rig.NewNamespace(ctx)
	if err != nil {
		return nil, err
	}
	i := len(f.hosts)
	f.hosts = append(f.hosts, host)
	link, err := host.Connect(fmt.Sprint("v", i), hostAddr(i)+"/16")
	if err != nil {
		return nil, err
	}
	rate := f.rate
	if f.slow && i == slowMember {
		rate /= 10
	}
	inbound := switchQueue
	outbound := hostQueue
	if f.queue > 0 {
		inbound = fmt.Sprintf("burst 16kb latency %dus", f.queue.Microseconds())
		outbound = inbound
	}
	return host, errors.Join(rig.Run("ip link set "+link.Device+" master "+bridge), link.Limit(rate, inbound, outbound), host.Run(f.route(link.Device)))
}

// route returns the command that sets the congestion control for the bridge's network. A namespace would otherwise inherit the host's.
func (f *fleet) route(device string) string {
	return "ip route replace 10.77.0.0/16 dev " + device + " congctl " + f.congestion
}

func (f *fleet) stop() {
	f.members.Kill()
	for _, host := range f.hosts {
		host.Close()
	}
	_ = f.registry.Close() // its clients are gone
}

// rollout has all members pull new content. It then restarts those that it has killed.
func (f *fleet) rollout(ctx context.Context, seed uint64) (r result, err error) {
	work := f.publish(seed)
	victims := f.victims(work.largest)
	before, err := f.readCounters(ctx)
	if err != nil {
		return r, err
	}
	registryBefore := registrySent()
	var killer sync.WaitGroup
	if len(victims) > 0 {
		killer.Go(func() {
			time.Sleep(f.direct / 2)
			victims.Kill()
		})
	}
	r = f.timeAll(func(i int) (time.Duration, error) {
		time.Sleep(f.startOf(i))
		took, err := work.timePull(ctx, &f.members[i].Registry)
		if slices.Contains(victims, f.members[i]) {
			return 0, errKilled
		}
		return took, err
	})
	killer.Wait()
	r.registry = (registrySent() - registryBefore) / float64(f.size)
	after, err := f.readCounters(ctx)
	if err != nil {
		return r, err
	}
	for m, now := range after {
		r.busiest = max(r.busiest, (now.sent-before[m].sent)/float64(f.size))
		r.unanswered += now.unanswered - before[m].unanswered
	}
	return r, f.members.Start(ctx)
}

// startOf returns how long after the first member another one begins to pull.
func (f *fleet) startOf(i int) time.Duration {
	return time.Duration(f.spread * float64(f.direct) * float64(i) / float64(f.nodes-1))
}

// errKilled excludes a member's pull from the result.
var errKilled = errors.New("the member was killed")

// timeAll runs a download for each member concurrently, and summarizes how long they took.
func (f *fleet) timeAll(download func(i int) (time.Duration, error)) (r result) {
	var mu sync.Mutex
	var downloads sync.WaitGroup
	var times []float64
	for i := range f.nodes {
		downloads.Go(func() {
			took, err := download(i)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				times = append(times, took.Seconds()/f.direct.Seconds())
				if !f.slow || i != slowMember {
					r.end = max(r.end, (f.startOf(i)+took-f.startOf(f.nodes-1)).Seconds()/f.direct.Seconds())
				}
			} else if !errors.Is(err, errKilled) {
				r.failed++
				fmt.Fprintf(os.Stderr, "%s: %v\n", rig.MemberName(i), err)
			}
		})
	}
	downloads.Wait()
	slices.Sort(times)
	r.median = rig.Percentile(times, 50)
	if f.slow && len(times) > 1 { // the member with the slow link is last
		times = times[:len(times)-1]
	}
	if len(times) > 0 {
		r.last = slices.Max(times)
	}
	return r
}

// victims returns the members to kill halfway through the rollout of a blob.
func (f *fleet) victims(blob content.Digest) (victims rig.Cluster) {
	var ring []cluster.Member
	for i := range f.members {
		ring = append(ring, cluster.Member{Name: rig.MemberName(i), Weight: 1, State: cluster.Ready})
	}
	owner := cluster.NewRing(ring).Owners(cluster.KeyOf(content.Ref{Registry: "docker.io", Repo: repository, Digest: blob}), 1)[0].Name
	for i, m := range f.members {
		isVictim := len(victims) < f.kill
		if rig.MemberName(i) == owner {
			isVictim = f.killOwner
		}
		if isVictim {
			victims = append(victims, m)
		}
	}
	return victims
}

// counters are the bytes that a member has sent to the others, and its requests that they did not answer in time.
type counters struct{ sent, unanswered float64 }

// readCounters reads the metrics of each running member.
func (f *fleet) readCounters(ctx context.Context) (map[*rig.Server]counters, error) {
	all := map[*rig.Server]counters{}
	for _, m := range f.members {
		if m.Process == nil {
			continue
		}
		sent, sentErr := rig.Cluster{m}.Sum(ctx, `tidepool_cluster_peer_bytes_total{direction="sent"}`)
		unanswered, err := rig.Cluster{m}.Sum(ctx, `tidepool_cluster_questions_total{outcome="silent"}`)
		if err := errors.Join(sentErr, err); err != nil {
			return nil, err
		}
		all[m] = counters{sent, unanswered}
	}
	return all, nil
}

// registrySent returns how many bytes the registry has sent, including packet headers. It reads the bridge's counter, because the
// registry's own would include data that was still queued when a connection closed.
func registrySent() (n float64) {
	text, _ := os.ReadFile("/proc/self/net/dev")
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 9 && f[0] == bridge+":" {
			n, _ = strconv.ParseFloat(f[9], 64)
		}
	}
	return n
}
