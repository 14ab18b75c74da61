package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// guide runs a guide of the manual on machines that are copies of this system. Their network has only them and a Docker Hub.
type guide struct {
	t        *testing.T
	page     string
	hub      *origintest.Origin
	shared   string           // the directory with what all machines get
	machines map[string][]int // their first processes, by what the page calls them
	said     string           // what all commands have printed
}

// Machines in 10.1.0.0/16 reach Docker Hub, whose address must not be a private one.
const gateway, hubAddress = "10.1.0.1", "203.0.113.1"

// prometheusHost is the machine that the steps under "Alerts" in docs/monitoring.md are for.
const prometheusHost = "the host that runs Prometheus"

// manualSection returns the first section of a page whose second-level heading begins with a text.
func manualSection(t *testing.T, page, heading string) string {
	t.Helper()
	_, section, found := strings.Cut(read(t, "../../../../docs/"+page), "\n## "+heading)
	if !found {
		t.Fatalf("docs/%s should have a section %q", page, heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return section
}

// alertSteps returns the steps that set up Prometheus, and those that trigger an alert.
func alertSteps(t *testing.T) (setUp, trigger string) {
	setUp, trigger, _ = strings.Cut(manualSection(t, "monitoring.md", "Alerts"), "\n### Trigger an alert")
	return setUp, trigger
}

// newGuide prepares to follow a page. It returns nil if the test has run in a network of its own. hosts are lines for /etc/hosts.
func newGuide(t *testing.T, page, hosts string, programs ...string) *guide {
	g := &guide{t: t, page: read(t, "../../../../docs/"+page), hub: origintest.New(), machines: map[string][]int{}}
	if !testenv.InNetwork(t, append(programs, "nfpm", "apt", "nsenter", "prometheus", "promtool", "curl", "openssl")...) {
		return nil
	}
	testenv.Arrange(t, "ip", "link", "add", "lan", "up", "type", "bridge")
	testenv.Arrange(t, "ip", "address", "add", gateway+"/16", "dev", "lan")
	testenv.Arrange(t, "ip", "address", "add", hubAddress, "dev", "lan")
	g.shared = t.TempDir()
	mustWrite(t, filepath.Join(g.shared, "hosts"), "127.0.0.1 localhost\n"+hubAddress+" registry-1.docker.io auth.docker.io\n"+hosts)
	mustWrite(t, filepath.Join(g.shared, "systemctl"), read(t, "testdata/systemctl"))
	g.serveHub()
	g.buildPackage()
	return g
}

func (g *guide) serveHub() {
	for i, image := range [][2]string{{"library/alpine", "3"}, {"library/nginx", "1-alpine"}} {
		g.hub.PutImage(image[0], image[1], origintest.Spec{Seed: uint64(i), Platforms: []string{own().String()}})
	}
	g.hub.RequireToken(origintest.TokenServer{Realm: dockerAuth})
	ca, err := origintest.NewCA()
	must(g.t, err)
	mustWrite(g.t, filepath.Join(g.shared, "ca.pem"), string(ca.PEM()))
	cert, err := ca.Issue(time.Now().Add(time.Hour), "registry-1.docker.io", "auth.docker.io")
	must(g.t, err)
	l, err := net.Listen("tcp", hubAddress+":443")
	must(g.t, err)
	s := g.hub.Server()
	s.TLSConfig = &tls.Config{Certificates: []tls.Certificate{cert}}
	go s.ServeTLS(l, "", "") // until Close
	g.t.Cleanup(func() { _ = s.Close() })
}

// packageScript builds the package of the program under test as deploy/package/build does, but without compression.
const packageScript = `cd ../../../..
mkdir -p "$WORK/home" "$WORK/usb"
cp "$PROGRAM" "$WORK/tidepool"
"$PROGRAM" man --dir "$WORK/man" && gzip "$WORK"/man/*
touch "$WORK"/completion.{bash,zsh,fish}
{ sed "s|WORK|$WORK|g" deploy/package/nfpm.yaml; echo 'deb: {compression: none}'; } >"$WORK/nfpm.yaml"
VERSION=1.2.3 nfpm package --config "$WORK/nfpm.yaml" --packager deb --target "$WORK/home"`

func (g *guide) buildPackage() {
	bin, err := program()
	must(g.t, err)
	run(g.t, []string{"WORK=" + g.shared, "PROGRAM=" + bin, "ARCH=" + own().Architecture, "PATH=" + os.Getenv("PATH")}, "bash", "-ec", packageScript)
}

// machineScript makes a copy of this system without tidepool its root, and lives until its input ends. All machines have the same /root, in
// place of files that the reader copies, and the same disk.
const machineScript = `mount --make-rprivate /
mount -t tmpfs tmpfs "$DIR" && cd "$DIR" && mkdir upper work system
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work system && cd system
rm -rf etc/tidepool var/lib/tidepool usr/bin/tidepool etc/containerd etc/resolv.conf etc/hosts var/lib/man-db/auto-update
mkdir -p media/usb var/lib/containers var/lib/containerd
mount -t proc proc proc && mount -t sysfs -o ro sysfs sys && mount --rbind /dev dev
for dir in dev/shm run tmp var/lib/containers var/lib/containerd; do mount -t tmpfs tmpfs $dir; done
mkdir -p run/systemd/system
mount --bind "$SHARED/home" root && mount --bind "$SHARED/usb" media/usb
install -m 644 "$SHARED/hosts" etc/hosts && cp "$SHARED/ca.pem" etc/ssl/certs/ca-certificates.crt
install "$SHARED/systemctl" usr/bin/systemctl
rm -f usr/sbin/policy-rc.d
printf '#!/bin/sh\nexec "$@"\n' >usr/local/bin/sudo && chmod +x usr/local/bin/sudo
pivot_root . mnt && cd / && umount -l /mnt
hostname "$NAME" && ip link set lo up
echo ready
read -r`

// machine starts a machine that the page has some names for.
func (g *guide) machine(address string, names ...string) {
	t := g.t
	t.Helper()
	cmd := exec.Command("bash", "-ec", machineScript)
	cmd.Env = []string{"PATH=" + systemPath, "DIR=" + t.TempDir(), "SHARED=" + g.shared, "NAME=host-" + strings.ReplaceAll(address, ".", "-")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = in.Close() // all its processes end with the first
		_ = cmd.Wait()
	})
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("%s has not started: %q", address, line)
	}
	pid := cmd.Process.Pid
	link := "to" + strconv.Itoa(pid)
	testenv.Arrange(t, "ip", "link", "add", link, "up", "master", "lan", "type", "veth", "peer", "name", "eth0", "netns", strconv.Itoa(pid))
	g.on(pid, fmt.Sprintf("ip address add %s/16 dev eth0\nip link set eth0 up", address))
	if strings.HasPrefix(address, "10.1.") {
		g.on(pid, "ip route add "+hubAddress+" via "+gateway)
	}
	for _, name := range names {
		g.machines[name] = append(g.machines[name], pid)
	}
}

const systemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// on runs commands on a machine. Each must succeed.
func (g *guide) on(pid int, script string) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), 5*time.Minute)
	defer cancel()
	in := func(ctx context.Context, script string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(pid), "-m", "-n", "-p", "-u", "bash", "-ec", "cd\n"+script)
		cmd.Env, cmd.WaitDelay = []string{"HOME=/root", "PATH=" + systemPath, "STORAGE_DRIVER=vfs", "CONTAINERD_SNAPSHOTTER=native"}, time.Second
		return cmd.CombinedOutput()
	}
	out, err := in(ctx, script)
	g.said += string(out)
	g.t.Logf("%s\n%s", script, out)
	if err != nil {
		logs, _ := in(g.t.Context(), "tail /var/log/*.service.log")
		g.t.Fatalf("%v\n%s", err, logs)
	}
}

var (
	guideBlock = regexp.MustCompile("(?ms)^```.*?\n(.*?)^```$")
	setupLine  = regexp.MustCompile(`curl -sSfk .*`)
)

// follow runs the page from top to bottom.
func (g *guide) follow() {
	g.t.Helper()
	g.followSteps(g.page)
}

// followSteps runs each block of a text on the machines that its first line names. The line that sets up a client is the one that was printed.
func (g *guide) followSteps(text string) {
	g.t.Helper()
	for _, block := range guideBlock.FindAllStringSubmatch(text, -1) {
		first, _, _ := strings.Cut(block[1], "\n")
		machines := g.machines[strings.TrimPrefix(first, "# on ")]
		if len(machines) == 0 {
			g.t.Fatalf("no machine runs this:\n%s", block[0])
		}
		script := strings.ReplaceAll(block[1], "_amd64.deb", "_"+own().Architecture+".deb")
		if key := regexp.MustCompile(`sha256//[^']+`).FindString(setupLine.FindString(g.said)); key != "" {
			script = strings.ReplaceAll(script, "sha256//…", key)
		}
		for _, pid := range machines {
			g.on(pid, script)
		}
	}
}

// shows checks that the commands have printed what the page promises.
func (g *guide) shows(patterns ...string) {
	g.t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(g.said) {
			g.t.Errorf("no command has printed %s", pattern)
		}
	}
}

// fetchedOnce checks that Docker Hub has sent the layer and the config of an image once, however many have pulled it.
func (g *guide) fetchedOnce(repo origintest.Repo) {
	g.t.Helper()
	sent := origintest.Where(func(r *origintest.Request) bool { return r.Status/100 == 2 })
	if n := g.hub.Count(repo, origintest.Blob, origintest.GET, sent); n != 2 {
		g.t.Errorf("Docker Hub has sent %d blobs of %s", n, repo)
	}
}
