package servicetest

import (
	"fmt"
	"strconv"
)

const (
	stateDir   = "/var/lib/tidepool"
	privateDir = "/var/lib/private/tidepool" // where 1.5.0 has it
	mainPID    = "$(systemctl show --property MainPID --value tidepool)"
)

func (m *machine) installNew() {
	m.Helper()
	m.run(m.installer.installNew)
}

func (m *machine) installOld() {
	m.Helper()
	m.run(m.installer.installOld)
}

func (m *machine) acceptPushes() {
	m.Helper()
	m.configure("upstreams: {apps.corp: {type: hosted}}")
	m.run("systemctl restart tidepool")
}

// push pushes an image that exists nowhere else. Its only file contains its tag.
func (m *machine) push() {
	m.Helper()
	if len(m.pushed) == 0 {
		m.acceptPushes()
	}
	tag := strconv.Itoa(len(m.pushed) + 1)
	m.run(fmt.Sprintf("echo %s >tag && tar -cf layer.tar tag && crane append -f layer.tar -t %s", tag, m.image(tag)))
	m.pushed = append(m.pushed, tag)
}

func (m *machine) image(tag string) string { return m.registry + "/apps.corp/team/app:" + tag }

// servesFrom checks that the service has all pushed images, and that its data directory is the one at a path.
func (m *machine) servesFrom(dir string) {
	m.Helper()
	m.hasState("enabled", "active")
	m.run(fmt.Sprintf(`pid=%s
		in_use=$(tr '\0' '\n' </proc/$pid/environ | sed -n 's/^TIDEPOOL_DATA=//p')
		nsenter --mount --target $pid stat -c %%d:%%i "$in_use/store" | diff - <(stat -c %%d:%%i %s/store)`, mainPID, dir))
	for _, tag := range m.pushed {
		m.run(fmt.Sprintf("crane export %s - | tar -xO tag | grep -x %s", m.image(tag), tag))
	}
}

func (m *machine) hasState(enabled, active string) {
	m.Helper()
	got := m.run("echo $(systemctl is-enabled tidepool) $(systemctl is-active tidepool)")
	if want := enabled + " " + active; got != want {
		m.Fatalf("want the service %s, got %s", want, got)
	}
}

func (m *machine) userID() string {
	m.Helper()
	return m.run("stat -c %u /proc/" + mainPID)
}

// replaceWith runs an installer, and checks that the service then runs the installed binary, as the same user and with the same data.
func (m *machine) replaceWith(install, dir string) {
	m.Helper()
	user := m.userID()
	m.run(install)
	m.servesFrom(dir)
	m.run("test /proc/" + mainPID + "/exe -ef /usr/bin/tidepool")
	if got := m.userID(); got != user {
		m.Fatalf("want the service to keep the user %s after %s, got %s", user, install, got)
	}
	m.push()
}

// keepsRunning checks that a step does not restart the service.
func (m *machine) keepsRunning(step func()) {
	m.Helper()
	before := m.run("echo " + mainPID)
	step()
	if after := m.run("echo " + mainPID); after != before {
		m.Fatalf("want the process %s to keep running, got %s", before, after)
	}
}

// moveToVolume does what an operator of 1.5.0 had to do for a disk of its own: mount it after the first start. A stale copy stays beneath.
func (m *machine) moveToVolume() {
	m.Helper()
	m.run("systemctl stop tidepool && cp -a " + stateDir + "/. " + volume)
	m.mountVolume(stateDir)
	m.run("systemctl start tidepool")
	m.push()
}

// trustCA lets the machine's clients and the service trust only the CA in a file.
func (m *machine) trustCA(file string) {
	m.Helper()
	m.run("install -D -m 644 " + file + " /etc/ssl/certs/ca-certificates.crt")
}
