package habits

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// host runs programs that resolve names on the test's Internet, trust its CA, and keep all their files to themselves.
type host struct {
	t     *testing.T
	dir   string
	under []string
	env   []string
}

// isolate is a script that runs its arguments with the resolv.conf in $0.
const isolate = `mount --bind "$0" /etc/resolv.conf && for d in /dev/shm /run /opt /var/lib /etc/docker; do
	[ ! -d $d ] || mount -t tmpfs none $d; done &&
	if [ ! -e /etc/resolv.conf ]; then install -D "$0" "$(readlink -m /etc/resolv.conf)"; fi && exec "$@"`

func newHost(t *testing.T, caFile string, privateHosts []string) *host {
	h := &host{t: t, dir: t.TempDir()}
	resolvConf := h.write("resolv.conf", "nameserver "+nameservers[0]+"\nnameserver "+nameservers[1]+"\n")
	h.under = []string{"unshare", "--mount", "sh", "-c", isolate, resolvConf}
	auths := `"none": {}`
	for _, name := range privateHosts {
		auths += fmt.Sprintf(`, %q: {"auth": %q}`, name, base64.StdEncoding.EncodeToString([]byte(User+":"+Password)))
	}
	logins := h.write("config.json", `{"auths": {`+auths+`}}`)
	h.env = []string{"SSL_CERT_FILE=" + caFile, "DOCKER_CONFIG=" + h.dir, "REGISTRY_AUTH_FILE=" + logins}
	return h
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

func (h *host) write(name, text string) string {
	must(h.t, os.WriteFile(h.path(name), []byte(text), 0o600))
	return h.path(name)
}

func (h *host) command(ctx context.Context, args ...string) *exec.Cmd {
	line := slices.Concat(h.under, args)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env = append(programtest.Environment(h.dir), h.env...)
	cmd.WaitDelay = time.Minute
	return cmd
}

// longestPull is well above what the slowest habit takes.
const longestPull = 8 * time.Minute

func (h *host) run(args ...string) error {
	ctx, cancel := context.WithTimeout(h.t.Context(), longestPull)
	defer cancel()
	if out, err := h.command(ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out[max(0, len(out)-400):])
	}
	return nil
}

// startDaemon starts a daemon, and waits until the command ready succeeds.
func (h *host) startDaemon(args []string, ready ...string) {
	p, err := programtest.Start(h.command(context.Background(), args...), h.path(args[0]+".log"))
	must(h.t, err)
	h.t.Cleanup(func() { _ = p.Stop() })
	must(h.t, p.Await(h.t.Context(), args[0]+" answers", func() bool { return h.run(ready...) == nil }))
}

// image is what a client is to pull.
type image struct {
	name      string
	isPrivate bool // it needs the credentials
	isPlain   bool // its registry has no TLS
	scratch   string
}

var clientNames = []string{"dockerd", "containerd", "skopeo", "crane"}

// startClients returns a function for each of clientNames that pulls a whole image.
func (h *host) startClients() map[string]func(image) error {
	docker := []string{"docker", "-H", "unix://" + h.path("docker.sock")}
	h.startDaemon([]string{"dockerd", "--config-file", h.write("daemon.json", "{}"), "-H", docker[2], "-p", h.path("docker.pid"),
		"--data-root", h.path("docker"), "--exec-root", h.path("exec"), "--storage-driver", "vfs", "--max-concurrent-downloads", "1000",
		"--bridge=none", "--iptables=false", "--ip6tables=false", "--ip-forward=false"}, append(docker, "version")...)
	ctr := []string{"ctr", "-a", h.path("containerd.sock")}
	conf := fmt.Sprintf("version = 2\nroot = %q\nstate = %q\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n[grpc]\n  address = %q\n",
		h.path("containerd"), h.path("state"), ctr[2])
	h.startDaemon([]string{"containerd", "--config", h.write("containerd.toml", conf)}, append(ctr, "version")...)
	return map[string]func(image) error{
		"dockerd": func(m image) error { return h.run(slices.Concat(docker, []string{"pull", "-q", m.name})...) },
		"containerd": func(m image) error {
			args := slices.Concat(ctr, []string{"--debug", "content", "fetch", fmt.Sprint("--plain-http=", m.isPlain)}) // --debug: no progress bars
			if m.isPrivate {
				args = append(args, "--user", User+":"+Password)
			}
			return h.run(append(args, m.name)...)
		},
		"skopeo": func(m image) error {
			return h.run("skopeo", "--insecure-policy", "copy", "-q", fmt.Sprint("--src-tls-verify=", !m.isPlain), "docker://"+m.name, "dir:"+m.scratch)
		},
		"crane": func(m image) error { return h.run("crane", "pull", m.name, m.scratch) },
	}
}
