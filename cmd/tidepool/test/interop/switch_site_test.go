package interop

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The addresses of a site. Docker Hub's must not be a private one.
const (
	hostIP      = "10.1.0.1"
	containerIP = "172.17.0.2"
	hubIP       = "203.0.113.1"
)

// site is the registry's host, the network of distribution's container on it, and another host, which can reach only the first. All see
// the same files, in a mount namespace where /etc, /run and /var/lib can be changed.
type site struct {
	t                      *testing.T
	host, container, other machine
	hub                    *origintest.Origin
	certificate            certificate
	users                  string // the htpasswd file
}

// machine is a process that holds namespaces, and the directory in which commands run.
type machine struct {
	t      *testing.T
	holder *programtest.Process
	dir    string
	env    []string
}

const privateFiles = `mount -t tmpfs none "$PWD" && cd "$PWD"
for dir in etc var/lib; do
  mkdir -p upper/$dir work/$dir
  mount -t overlay overlay -o lowerdir=/$dir,upperdir=upper/$dir,workdir=work/$dir /$dir
done
for dir in /run /etc/tidepool /etc/containers /etc/distribution /var/lib/registry /var/lib/tidepool; do
  mkdir -p $dir && mount -t tmpfs none $dir
done
rm -f /etc/hosts
printf '127.0.0.1 localhost\n` + hostIP + ` registry.corp\n` + hubIP + ` registry-1.docker.io\n' >/etc/hosts`

func newSite(t *testing.T) *site {
	s := &site{t: t, hub: origintest.New(), certificate: newCertificateFor(t, "registry.corp", "registry-1.docker.io")}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	must(t, err)
	s.users = write(t, "htpasswd", "ann:"+string(hash)+"\n")

	s.host = s.newMachine(command(t, "unshare", "--mount"), privateFiles)
	s.container = s.newMachine(s.host.command("unshare", "--net"), "")
	s.other = s.newMachine(s.host.command("unshare", "--net"), "")
	s.connect(s.container, "172.17.0.1", containerIP)
	s.connect(s.other, hostIP, "10.1.0.2")
	s.container.sh("ip route add default via 172.17.0.1")

	testenv.Arrange(t, "ip", "address", "add", hubIP, "dev", "lo")
	listener, err := net.Listen("tcp", hubIP+":443")
	must(t, err)
	server := s.hub.Server()
	go func() { _ = server.ServeTLS(listener, s.certificate.cert, s.certificate.key) }() // until it is closed
	t.Cleanup(func() { _ = server.Close() })
	return s
}

func (s *site) newMachine(unshare *exec.Cmd, script string) machine {
	t := s.t
	unshare.Args = append(unshare.Args, "sh", "-ec", script+"\nip link set lo up\necho ready\nexec sleep infinity")
	holder := programtest.Run(t, unshare)
	must(t, holder.Await(t.Context(), "its namespaces are ready", func() bool { return strings.Contains(read(t, holder.Log), "ready\n") }))
	binary, err := programtest.Binary()
	must(t, err)
	dir := t.TempDir()
	must(t, os.Symlink(binary, filepath.Join(dir, "tidepool")))
	return machine{t, holder, dir, []string{
		"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir, "SSL_CERT_FILE=" + s.certificate.ca,
	}}
}

// connect links a machine to the registry's host.
func (s *site) connect(m machine, hostAddress, address string) {
	const link = "ip link add to%[1]d up type veth peer name eth0 netns %[1]d && ip address add %s/24 dev to%[1]d"
	s.host.sh(fmt.Sprintf(link, m.holder.Process.Pid, hostAddress))
	m.sh("ip address add " + address + "/24 dev eth0 && ip link set eth0 up")
}

func (m machine) command(args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--target", fmt.Sprint(m.holder.Process.Pid), "--mount", "--net", "env", "--chdir", m.dir)
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = m.env
	return cmd
}

func (m machine) shell(script string) *exec.Cmd {
	return m.command("bash", "-e", "-o", "pipefail", "-c", script)
}

// sh runs a script that must succeed.
func (m machine) sh(script string) string {
	m.t.Helper()
	return run(m.t, m.shell(script))
}

// path returns where the test finds a file of the machine.
func (m machine) path(name string) string {
	return fmt.Sprintf("/proc/%d/root%s", m.holder.Process.Pid, name)
}

// container is a running distribution.
type container struct {
	process   *programtest.Process
	published []net.Listener
}

// runContainer starts distribution as process 1 of a container, and publishes its port 5000 at an address. Its debug port is published on
// loopback.
func (s *site) runContainer(program, address string, env ...string) *container {
	path, err := exec.LookPath(program)
	must(s.t, err)
	isIdle := func() bool { return s.container.sh("ss -Htln") == "" }
	must(s.t, s.container.holder.Await(s.t.Context(), "the previous container has ended", isIdle))
	args := []string{"unshare", "--pid", "--mount-proc", "--kill-child", "env", "OTEL_TRACES_EXPORTER=none", "REGISTRY_LOG_LEVEL=error"}
	cmd := s.container.command(append(append(args, env...), path, "serve", "/etc/distribution/config.yml")...)
	c := &container{process: start(s.t, cmd, "tcp", containerIP+":5000")}
	ports := map[string]string{address: containerIP + ":5000"}
	if strings.Contains(stockFiles[program], ":5001") {
		ports["127.0.0.1:5001"] = containerIP + ":5001"
	}
	for from, to := range ports {
		listener, err := net.Listen("tcp", from)
		must(s.t, err)
		c.published = append(c.published, listener)
		go forward(listener, to)
	}
	s.t.Cleanup(c.stop)
	return c
}

// dockerExec is the equivalent of docker exec.
func (c *container) dockerExec() string {
	return fmt.Sprintf("nsenter --mount=/proc/%d/ns/mnt --pid=/proc/%[1]d/ns/pid_for_children", c.process.Process.Pid)
}

func (c *container) stop() {
	for _, listener := range c.published {
		_ = listener.Close() // it may be closed already
	}
	c.process.Kill()
}

// forward relays connections as docker-proxy does, until the listener is closed.
func forward(listener net.Listener, to string) {
	relay := func(dst, src net.Conn) {
		_, _ = io.Copy(dst, src) // the client reports a failure
		_ = dst.Close()
	}
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", to)
		if err != nil {
			_ = client.Close()
			continue
		}
		go relay(client, server)
		go relay(server, client)
	}
}

// runNginx checks passwords in front of 127.0.0.1:5000, as distribution's manual recommends.
func (s *site) runNginx() {
	conf := fmt.Sprintf(`daemon off; master_process off; user root; pid /run/nginx.pid; events {}
http {
  access_log off;
  server {
    listen %s:5000 ssl; ssl_certificate %s; ssl_certificate_key %s;
    client_max_body_size 0;
    location /v2/ {
      auth_basic registry; auth_basic_user_file %s;
      proxy_pass http://127.0.0.1:5000;
      proxy_set_header Host $http_host;
      proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto $scheme;
    }
  }
}`, hostIP, s.certificate.cert, s.certificate.key, s.users)
	start(s.t, s.host.command("nginx", "-e", "stderr", "-c", write(s.t, "nginx.conf", conf)), "tcp", hostIP+":5000")
}

// runContainerd starts containerd on the other host.
func (s *site) runContainerd() {
	conf := write(s.t, "config.toml", `version = 2
root = "/run/containerd-root"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]`)
	cmd := s.other.command("containerd", "--log-level", "error", "--config", conf)
	start(s.t, cmd, "unix", s.other.path("/run/containerd/containerd.sock"))
}

// openPorts returns the ports of the registry's host that the other host can connect to.
func (s *site) openPorts() string {
	listening := s.host.sh(`ss -Htln | awk '{sub(/.*:/, "", $4); print $4}' | sort -u | xargs echo -n`)
	return s.other.sh(`for port in ` + listening + `; do
  if (: >/dev/tcp/registry.corp/$port) 2>/dev/null; then echo $port; fi
done | xargs echo -n`)
}
