package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
)

// port is that of all tidepools.
const port = "5000"

// site is a tidepool in a network namespace of its own. It has two links to that of the bench: the line to the centre, and a fast one
// for its client.
type site struct {
	programtest.Server
	holder *programtest.Process // keeps the namespace while the tidepool restarts
	line   string               // the device at the centre's end
}

// newSite starts the n-th site. It must be closed after an error too.
func newSite(ctx context.Context, o options, n int, fetch string) (s *site, err error) {
	s = &site{line: fmt.Sprint("line", n)}
	if s.holder, err = programtest.Start(exec.Command("unshare", "--net", "sleep", "infinity"), ""); err != nil {
		return s, err
	}
	pid := fmt.Sprint(s.holder.Process.Pid)
	own, _ := os.Readlink("/proc/self/ns/net")
	err = s.holder.Await(ctx, "the site's network", func() bool {
		its, err := os.Readlink("/proc/" + pid + "/ns/net")
		return err == nil && its != own
	})
	if err != nil {
		return s, err
	}
	s.Server = programtest.Server{
		Binary: o.Binary, Dir: filepath.Join(o.Dir, fmt.Sprint("site", n)), Listen: fmt.Sprintf("10.79.%d.2:%s", n, port), Admin: "127.0.0.1:5001",
		Config: "deltas: {fetch: " + fetch + "}\n", Flags: []string{"--upstream", fmt.Sprintf("docker.io=http://10.78.%d.1:%s", n, port)},
		Under: []string{"nsenter", "--target", pid, "--net"},
	}
	commands := []string{s.inside("ip link set lo up")}
	for device, network := range map[string]string{s.line: fmt.Sprint("10.78.", n), fmt.Sprint("lan", n): fmt.Sprint("10.79.", n)} {
		commands = append(commands, "ip link add "+device+" type veth peer name "+device+" netns "+pid,
			"ip addr add "+network+".1/24 dev "+device, "ip link set "+device+" mtu 1500 up",
			s.inside("ip addr add "+network+".2/24 dev "+device), s.inside("ip link set "+device+" mtu 1500 up"))
	}
	if err := run(commands...); err != nil {
		return s, err
	}
	return s, s.start(ctx)
}

func (s *site) inside(command string) string { return strings.Join(s.Under, " ") + " " + command }

func run(commands ...string) error {
	for _, command := range commands {
		words := strings.Fields(command)
		if said, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, said)
		}
	}
	return nil
}

func (s *site) start(ctx context.Context) error {
	if err := s.Launch(); err != nil {
		return err
	}
	return s.Await(ctx, "the site answers", func() bool { return programtest.Answers("http://" + s.Listen + "/v2/") })
}

// slowDown limits the line in both directions. The tidepool restarts, and has to find out that its line has become slow.
func (s *site) slowDown(ctx context.Context, mbit int) error {
	if err := s.Stop(); err != nil {
		return err
	}
	limit := fmt.Sprintf("tc qdisc add dev %s root tbf rate %dmbit burst 16kb latency 100ms", s.line, mbit)
	if err := run(limit, s.inside(limit)); err != nil {
		return err
	}
	return s.start(ctx)
}

// carried returns the bytes that the slow line has carried to the site.
func (s *site) carried() (int64, error) {
	said, err := exec.Command("tc", "-json", "-statistics", "qdisc", "show", "dev", s.line).Output()
	var queues []struct{ Bytes int64 }
	if err != nil || json.Unmarshal(said, &queues) != nil || len(queues) != 1 {
		return 0, fmt.Errorf("tc says %q about %s: %v", said, s.line, err)
	}
	return queues[0].Bytes, nil
}

func (s *site) close() {
	if s.Process != nil {
		_ = s.Stop()
	}
	if s.holder != nil {
		s.holder.Kill()
	}
}
