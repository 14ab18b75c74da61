package servicetest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The tests that do not call long are the short scenario, which CI runs on every change.

func TestNewInstallation(t *testing.T) {
	withEach(t, shortInstallers(), func(m *machine) {
		m.addAddress("10.9.0.2/24")
		m.mountVolume(stateDir)
		m.installNew()
		m.run("tidepool config check && tidepool health")
		for _, file := range []string{"docs/air-gap.md", "docs/operations.md", "deploy/monitoring/alerts.yaml", "deploy/monitoring/dashboard.json"} {
			m.run(m.hasFile("/usr/share/doc/tidepool/" + file))
		}
		m.push()
		m.servesFrom(volume)

		// ProcSubset=pid would hide the kernel's limit.
		m.run(`ss -Hltn 'sport = :5000' | awk '{print $3}' | diff - /proc/sys/net/core/somaxconn`)

		// The sandbox must allow a low port, a file of users that root has created, and a cluster that has to find the host's address and
		// has a secret that only root can read.
		m.run(`tidepool passwd --htpasswd /etc/tidepool/users ann
			umask 077 && mkdir -p /etc/credstore && openssl rand -hex 32 >/etc/credstore/tidepool.cluster`)
		m.configure(`{listen: ":443", access: {htpasswd: /etc/tidepool/users, pull_private: anyone},
			cluster: {bind: "0.0.0.0:7946", secret_file: /run/credentials/tidepool.service/tidepool.cluster}}`)
		m.run("systemctl restart tidepool")
		m.registry = "127.0.0.1:443"
		m.servesFrom(volume)
		m.run("curl -fsS -u ann:" + typedPassword + " http://127.0.0.1:443/v2/")
		m.prints("tidepool ring", "10.9.0.2")
		m.run("systemctl stop tidepool && systemctl show --property Result,ExecMainStatus tidepool | xargs | grep -x 'Result=success ExecMainStatus=0'")

		if m.installer == deb {
			m.run("dpkg --remove tidepool && ls " + volume + "/store /etc/tidepool/users")
			m.prints("dpkg --purge tidepool", stateDir+" has pushed or pinned images, so it stays")
			m.lacks("/etc/tidepool", "/usr/bin/tidepool")
			m.prints("stat -c %U "+volume+"/store", "tidepool")
		}
	})
}

func TestUpgradeOnAVolume(t *testing.T) {
	withEach(t, shortInstallers(), func(m *machine) {
		m.installOld()
		m.push()
		m.moveToVolume()
		m.replaceWith(m.installer.installNew, volume)
	})
}

func shortInstallers() []installer {
	if isLong {
		return allInstallers
	}
	return []installer{deb, site}
}

func packages() []installer {
	return slices.DeleteFunc(slices.Clone(shortInstallers()), func(i installer) bool { return i == site })
}

// hasFile returns a command that looks for an installed file. dpkg in a container may be configured not to unpack documentation.
func (m *machine) hasFile(name string) string {
	if m.installer == deb {
		return "dpkg --listfiles tidepool | grep -Fx " + name
	}
	return "test -s " + name
}

func (m *machine) lacks(paths ...string) {
	m.Helper()
	if left := m.run("ls -d " + strings.Join(paths, " ") + " 2>/dev/null || true"); left != "" {
		m.Fatalf("want these to be gone:\n%s", left)
	}
}

func (m *machine) purgesEverything() {
	m.Helper()
	m.run("dpkg --purge tidepool")
	m.lacks("/var/{lib,log}{,/private}/tidepool", "/etc/tidepool", "/usr/bin/tidepool", "/etc/systemd/system/{,*/}tidepool.service*",
		"/var/lib/misc/tidepool*")
	m.fails("id tidepool", "no such user")
}

func TestPurgeLeavesNothing(t *testing.T) {
	withEach(t, []installer{deb}, func(m *machine) {
		m.installNew()
		m.purgesEverything()
	})
}

func TestPurgeLeavesNothingOfTheOldLayout(t *testing.T) {
	long(t)
	withEach(t, []installer{deb}, func(m *machine) {
		m.installOld()
		m.installNew()
		m.purgesEverything()
	})
}

func TestPurgeKeepsPushedImages(t *testing.T) {
	for _, dir := range []string{privateDir, "/srv/tidepool"} {
		t.Run(dir, func(t *testing.T) {
			fromOldInstallation(t, []installer{deb}, func(m *machine) {
				m.installNew()
				if dir != privateDir {
					m.follow("service.md", "Use another path")
					m.run("find " + stateDir + "/ -mindepth 1 -delete")
				}
				m.prints("apt-get purge -y tidepool", dir+" has pushed or pinned images, so it stays")
				m.run("id tidepool")
				m.installNew()
				m.acceptPushes()
				m.servesFrom(dir)
			})
		})
	}
}

func TestPurgeEmptiesAVolume(t *testing.T) {
	long(t)
	withEach(t, []installer{deb}, func(m *machine) {
		m.installOld()
		m.run("systemctl stop tidepool && cp -a " + stateDir + "/. " + volume)
		m.mountVolume(stateDir)
		m.installNew()
		m.run("ls " + volume + "/store && apt-get purge -y tidepool")
		m.lacks(volume + "/*")

		m.installNew()
		m.push()
		m.reboot()
		m.servesFrom(volume)
	})
}

// serviceStates are the commands that an operator may have run, and the states that they leave.
var serviceStates = []struct{ commands, enabled, active string }{
	{"systemctl enable --now tidepool", "enabled", "active"},
	{"systemctl enable tidepool && systemctl stop tidepool", "enabled", "inactive"},
	{"systemctl disable tidepool && systemctl start tidepool", "disabled", "active"},
	{"systemctl disable --now tidepool", "disabled", "inactive"},
}

func TestReinstallingRestoresTheState(t *testing.T) {
	long(t)
	withEach(t, []installer{deb, rpm}, func(m *machine) {
		m.installOld()
		m.push()
		m.installNew()
		for _, state := range serviceStates {
			m.run(state.commands)
			m.run(m.installer.remove)
			m.fails("systemctl is-active tidepool", "inactive")
			if m.installer == rpm {
				m.run("mv " + configFile + ".rpmsave " + configFile)
			}
			m.installNew()
			m.hasState(state.enabled, state.active)
		}
		m.run("systemctl enable --now tidepool")
		m.servesFrom(privateDir)

		// The state at a removal must not outlive another version's installation.
		m.run(m.installer.remove)
		m.installOld()
		m.run("systemctl disable --now tidepool")
		m.installNew()
		m.hasState("disabled", "inactive")
	})
}

func TestUpgradeKeepsTheState(t *testing.T) {
	long(t)
	withEach(t, allInstallers, func(m *machine) {
		for _, state := range serviceStates {
			m.installOld()
			m.run(state.commands)
			if m.installer == site && state.active == "inactive" {
				m.prints(site.installNew+" || echo exit $?", "and then this again\nexit 3")
			} else {
				m.installNew()
			}
			m.hasState(state.enabled, state.active)
		}
	})
}

func TestSiteWithItsOwnConfiguration(t *testing.T) {
	long(t)
	withEach(t, []installer{site}, func(m *machine) {
		m.addAddress("10.9.0.2/24")
		m.run("mkdir /etc/tidepool && /mnt/new-site/tidepool cert 10.9.0.2 --dir /etc/tidepool/tls && chmod -R o+rX /etc/tidepool/tls")
		m.run("cp /mnt/new-site/config.yaml " + configFile)
		m.configure(`{listen: ":443", access: {tls_cert: /etc/tidepool/tls/10.9.0.2/tls.crt, tls_key: /etc/tidepool/tls/10.9.0.2/tls.key}}`)
		m.prints(site.installNew, "Clients pull from 10.9.0.2:443.")
		m.prints("cat /etc/tidepool/clients/docker", "https://10.9.0.2:443")
		m.trustCA("/etc/tidepool/tls/ca.crt")
		m.run("crane pull 10.9.0.2:443/alpine:3 alpine.tar")
		m.prints("stat -c %G /etc/tidepool", "tidepool")
	})
}

func TestInstallationBesideAnotherRegistry(t *testing.T) {
	withEach(t, packages(), func(m *machine) {
		other := m.listen("127.0.0.1:5000")
		output := m.run(m.installer.installNew)
		const enable = "systemctl enable --now tidepool"
		if !strings.Contains(output, "127.0.0.1:5000") || !strings.Contains(output, enable) {
			m.Errorf("want the output to name the port and what to do:\n%s", output)
		}
		m.hasState("disabled", "inactive") // a service that retries is "activating"

		m.must(other.Close())
		m.run("systemctl start tidepool")
		const doctor = "tidepool doctor --offline >found || true; "
		m.prints(doctor+"cat found", "running but not enabled")
		m.run(enable + "; " + doctor + "! grep 'not enabled' found")
		m.hasState("enabled", "active")
	})
}

func TestPackageObeysPolicy(t *testing.T) {
	withEach(t, []installer{deb}, func(m *machine) {
		m.run(`install <(printf '#!/bin/sh\nexit 101\n') /usr/sbin/policy-rc.d`)
		m.installNew()
		m.hasState("enabled", "inactive")
		m.run("systemctl start tidepool")
		m.keepsRunning(m.installNew)
	})
}

func TestPackageLeavesAMaskedUnit(t *testing.T) {
	withEach(t, packages(), func(m *machine) {
		m.run("systemctl mask tidepool")
		for _, command := range []string{m.installer.installNew, m.installer.installNew, m.installer.remove} {
			m.run(command)
			m.hasState("masked", "inactive")
		}
	})
}

// An image is built in a chroot or a container, where systemd is not running and may not even be installed yet.
func TestPackageIsEnabledWithoutSystemd(t *testing.T) {
	const inImage = "unshare --mount sh -ec 'mount -t tmpfs tmpfs /run; %s'"
	withEach(t, packages(), func(m *machine) {
		m.run(fmt.Sprintf(inImage, m.installer.installNew))
		m.reboot()
		m.hasState("enabled", "active")

		m.run("systemctl stop tidepool && mv /usr/bin/systemctl .")
		m.run(fmt.Sprintf(inImage, m.installer.remove))
		m.lacks("/etc/systemd/system/*/tidepool.service")
		m.run(fmt.Sprintf(inImage, m.installer.installNew) + " && mv systemctl /usr/bin")
		m.reboot()
		m.hasState("enabled", "active")
	})
}

func TestSiteRequiresItsKey(t *testing.T) {
	withEach(t, []installer{site}, func(m *machine) {
		m.installNew()
		m.run(`openssl genpkey -algorithm ed25519 -out sign.key && openssl pkey -in sign.key -pubout -out /etc/tidepool/sign.pub
			tidepool export -o signed.tar --sign-key sign.key alpine:3
			tidepool import signed.tar
			tidepool verify /mnt/site.tar
			tidepool import /mnt/site.tar --unsigned`)
		for _, command := range []string{"tidepool import /mnt/site.tar", "tidepool import - </mnt/site.tar", site.installNew} {
			m.fails(command, "requires a signature by /etc/tidepool/sign.pub: pass --unsigned")
		}
	})
}
