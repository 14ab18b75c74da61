// Package servicetest installs the real packages and the site installer under a real systemd, on disposable machines that rig boots.
// The steps installation and longservice of .ci/run run it; a plain go test skips it.
package servicetest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"
	"golang.org/x/sys/unix"
)

// patience bounds every command. It is generous, because only a failing test uses it up.
const patience = 3 * time.Minute

const configFile = "/etc/tidepool/config.yaml"

// machine is a copy of this system that has not seen tidepool, and what a test has done there.
type machine struct {
	*testing.T
	installer installer

	power io.Writer     // each line reboots the machine
	boots *bufio.Reader // a line for each boot
	init  string        // the ID of its first process

	registry string   // the address at which clients reach the service
	pushed   []string // the tags of the images that the service must have
}

func boot(t *testing.T, with installer) *machine {
	m := &machine{T: t, installer: with, registry: "127.0.0.1:5000"}
	rig := exec.Command("bash", "rig", media(t))
	rig.Stderr = os.Stderr
	power, err := rig.StdinPipe()
	m.must(err)
	boots, err := rig.StdoutPipe()
	m.must(err)
	m.must(rig.Start())
	t.Cleanup(func() {
		if t.Failed() && m.init != "" {
			journal, _ := m.try("journalctl --no-pager --lines 40")
			t.Logf("the end of the journal:\n%s", journal)
		}
		m.must(power.Close())
		m.must(rig.Wait())
	})
	m.power = power
	m.boots = bufio.NewReader(boots)
	m.awaitBoot()
	m.run("[ ! -e /var/lib/dpkg/info/tidepool.list ] || dpkg --purge tidepool") // the host has it installed
	return m
}

func (m *machine) awaitBoot() {
	m.Helper()
	line, err := m.boots.ReadString('\n')
	m.init = strings.TrimSpace(line)
	if err != nil {
		m.Fatalf("the machine has not booted: %v", err)
	}
}

// reboot cuts the power. Every service that is enabled has started, or failed to, when it returns.
func (m *machine) reboot() {
	m.Helper()
	_, err := fmt.Fprintln(m.power)
	m.must(err)
	m.awaitBoot()
}

func (m *machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

// onlyInRig keeps a script off the host, should another process have taken the ID of a machine that has died.
const onlyInRig = "grep -qx tidepool-rig /run/systemd/container || exit 125\ncd\n"

// try runs a script as root, up to the first command that fails.
func (m *machine) try(script string) (output string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--all", "--target", m.init, "bash", "-eo", "pipefail", "-c", onlyInRig+script)
	cmd.Env = []string{"HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin:/mnt", "DEBIAN_FRONTEND=noninteractive"}
	cmd.Stdin = strings.NewReader(typedPassword + "\n")
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// typedPassword is the input of every script.
const typedPassword = "open-sesame"

func (m *machine) run(script string) string {
	m.Helper()
	output, err := m.try(script)
	if err != nil {
		m.Fatalf("want this to succeed, got %v:\n%s\n\n%s", err, script, output)
	}
	return output
}

// fails runs a script that must fail, and print a text.
func (m *machine) fails(script, want string) {
	m.Helper()
	if output, err := m.try(script); err == nil || !strings.Contains(output, want) {
		m.Fatalf("want this to fail with %q, got %v:\n%s\n\n%s", want, err, script, output)
	}
}

// prints runs a script that must succeed, and print a text.
func (m *machine) prints(script, want string) {
	m.Helper()
	if output := m.run(script); !strings.Contains(output, want) {
		m.Fatalf("want this to print %q:\n%s\n\n%s", want, script, output)
	}
}

// await repeats a command until it succeeds.
func (m *machine) await(command string) {
	m.Helper()
	m.run("until " + command + "; do sleep 0.05; done")
}

func (m *machine) write(file, text string) {
	m.Helper()
	m.run(fmt.Sprintf("mkdir -p \"$(dirname %s)\"\ncat >%[1]s <<'END_OF_FILE'\n%s\nEND_OF_FILE", file, text))
}

// configure adds keys to the configuration file.
func (m *machine) configure(keys string) {
	m.Helper()
	var config, added map[string]any
	m.must(yaml.Unmarshal([]byte(m.run("cat "+configFile)), &config))
	m.must(yaml.Unmarshal([]byte(keys), &added))
	merge(config, added)
	text, err := yaml.Marshal(config)
	m.must(err)
	m.write(configFile, string(text))
}

func merge(into, from map[string]any) {
	for key, value := range from {
		existing, isSection := into[key].(map[string]any)
		if section, ok := value.(map[string]any); ok && isSection {
			merge(existing, section)
		} else {
			into[key] = value
		}
	}
}

// edit has the effect of systemctl edit, which needs a terminal.
func (m *machine) edit(dropIn string) {
	m.Helper()
	m.write("/etc/systemd/system/tidepool.service.d/override.conf", dropIn)
	m.run("systemctl daemon-reload")
}

// volume is the directory on the second disk that mountVolume mounts.
const volume = "/srv/volume"

func (m *machine) mountVolume(at string) {
	m.Helper()
	m.run(fmt.Sprintf(`mkdir -p %[1]s/lost+found %[2]s
		echo '%[1]s %[2]s none bind 0 0' >>/etc/fstab
		systemctl daemon-reload
		mount %[2]s`, volume, at))
}

// addAddress gives the machine a network interface that leads nowhere.
func (m *machine) addAddress(cidr string) {
	m.Helper()
	m.run("ip link add eth0 up type veth peer name cable && ip link set cable up && ip address add " + cidr + " dev eth0")
}

// listen opens a port in the machine's network, until the next reboot.
func (m *machine) listen(address string) net.Listener {
	m.Helper()
	network, err := os.Open("/proc/" + m.init + "/ns/net")
	m.must(err)
	defer network.Close()
	var listener net.Listener
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets this thread
		err := unix.Setns(int(network.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			listener, err = net.Listen("tcp4", address)
		}
		done <- err
	}()
	m.must(<-done)
	m.Cleanup(func() { _ = listener.Close() })
	return listener
}
