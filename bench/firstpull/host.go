//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// host runs the clients and the caches in a mount namespace, where the hub's names resolve and the real host's container state is hidden.
type host struct {
	dir       string
	enter     []string // the prefix of a command line
	env       []string // that trusts the hub
	processes []*programtest.Process
}

// isolate is a script that mounts the hosts file in $0, and then creates the file $1 and keeps the namespace alive.
const isolate = `mount --bind "$0" /etc/hosts &&
	for d in /run /opt/containerd /var/lib /var/tmp /var/cache /dev/shm /etc/docker /etc/cni; do [ ! -d $d ] || mount -t tmpfs none $d || exit; done &&
	: >"$1" && exec sleep infinity`

func newHost(ctx context.Context, dir string, ca []byte) (*host, error) {
	h := &host{dir: dir}
	names := "127.0.0.1 localhost\n"
	for name, address := range addresses {
		names += fmt.Sprintln(address, name)
	}
	if err := errors.Join(h.write("hosts", names), h.write("ca.pem", string(ca))); err != nil {
		return nil, err
	}
	h.env = []string{"SSL_CERT_FILE=" + h.path("ca.pem")}
	isReady := func() bool {
		_, err := os.Stat(h.path("isolated"))
		return err == nil
	}
	holder := exec.Command("unshare", "--mount", "sh", "-c", isolate, h.path("hosts"), h.path("isolated"))
	if err := h.start(ctx, "unshare", holder, isReady); err != nil {
		h.close()
		return nil, err
	}
	h.enter = []string{"nsenter", fmt.Sprintf("--mount=/proc/%d/ns/mnt", h.processes[0].Process.Pid)}
	return h, nil
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

func (h *host) write(name, text string) error { return os.WriteFile(h.path(name), []byte(text), 0o600) }

func (h *host) command(ctx context.Context, args ...string) *exec.Cmd {
	line := slices.Concat(h.enter, args)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env = append(programtest.Environment(h.dir), h.env...)
	return cmd
}

func (h *host) run(ctx context.Context, args ...string) error {
	if out, err := h.command(ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", args[0], err, out[max(0, len(out)-600):])
	}
	return nil
}

// start runs a daemon until close, and waits until it is ready.
func (h *host) start(ctx context.Context, name string, cmd *exec.Cmd, isReady func() bool) error {
	p, err := programtest.Start(cmd, h.path(name+".log"))
	if err != nil {
		return err
	}
	h.processes = append(h.processes, p)
	return p.Await(ctx, name+" is ready", isReady)
}

func (h *host) close() {
	for _, p := range slices.Backward(h.processes) {
		_ = p.Stop() // some exit with the signal
	}
}
