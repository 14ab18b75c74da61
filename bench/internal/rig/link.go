package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// Namespace is the network namespace of a simulated host. It needs Linux, root, ip, tc, unshare and nsenter.
type Namespace struct {
	holder *programtest.Process // keeps the namespace alive while servers restart
}

// NewNamespace creates a namespace that has only loopback.
func NewNamespace(ctx context.Context) (*Namespace, error) {
	holder, err := programtest.Start(exec.Command("unshare", "--net", "sleep", "infinity"), "")
	if err != nil {
		return nil, err
	}
	n := &Namespace{holder}
	outer, _ := os.Readlink("/proc/self/ns/net")
	err = holder.Await(ctx, "a new network namespace, which needs root", func() bool {
		inner, err := os.Readlink(n.path())
		return err == nil && inner != outer
	})
	if err == nil {
		err = run(n.Enter(), "ip link set lo up")
	}
	if err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

func (n *Namespace) path() string { return fmt.Sprintf("/proc/%d/ns/net", n.holder.Process.Pid) }

// Enter returns the prefix of a command line that runs a program in the namespace.
func (n *Namespace) Enter() []string { return []string{"nsenter", "--net=" + n.path()} }

// Run runs commands in the namespace, as the function Run does outside it.
func (n *Namespace) Run(commands ...string) error { return run(n.Enter(), commands...) }

// Close releases the namespace. It disappears with its links once the programs in it have exited.
func (n *Namespace) Close() { n.holder.Kill() }

// Link is a pair of virtual Ethernet devices between the benchmark's own network and a namespace. Both ends have the same name.
type Link struct {
	Device    string
	namespace *Namespace
}

// Connect adds a link with 1,500-byte packets, and assigns an address in CIDR notation to its inner end.
func (n *Namespace) Connect(device, address string) (Link, error) {
	up := "ip link set " + device + " mtu 1500 up"
	err := Run("ip link add "+device+" type veth peer name "+device+" netns "+strconv.Itoa(n.holder.Process.Pid), up)
	if err == nil {
		err = run(n.Enter(), "ip addr add "+address+" dev "+device, up)
	}
	return Link{device, n}, err
}

// Limit limits the rate of the link in both directions. The queues into and out of the namespace are given as parameters of tc-tbf(8).
func (l Link) Limit(bitsPerSecond int64, inboundQueue, outboundQueue string) error {
	limit := fmt.Sprintf("tc qdisc replace dev %s root tbf rate %dbit ", l.Device, bitsPerSecond)
	if err := Run(limit + inboundQueue); err != nil {
		return err
	}
	return run(l.namespace.Enter(), limit+outboundQueue)
}

// Run runs commands such as ip and tc in the benchmark's own network, and stops at the first failure. Each is split at spaces.
func Run(commands ...string) error { return run(nil, commands...) }

func run(prefix []string, commands ...string) error {
	for _, command := range commands {
		words := slices.Concat(prefix, strings.Fields(command))
		if output, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, strings.TrimSpace(string(output)))
		}
	}
	return nil
}
