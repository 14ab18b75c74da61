package servicetest

import (
	"os"
	"testing"
)

// survivesUpgrades takes a running 1.5.0 through an upgrade, a reboot and a reinstallation, and pushes after each installation.
func (m *machine) survivesUpgrades(dir string) {
	m.Helper()
	m.replaceWith(m.installer.installNew, dir)
	m.reboot()
	m.servesFrom(dir)
	m.replaceWith(m.installer.installNew, dir)
}

// fromOldInstallation runs a test for each installer, on 1.5.0 with a pushed image.
func fromOldInstallation(t *testing.T, installers []installer, test func(*machine)) {
	long(t)
	withEach(t, installers, func(m *machine) {
		m.installOld()
		m.push()
		test(m)
	})
}

func TestDataBehindTheLinkStays(t *testing.T) {
	fromOldInstallation(t, allInstallers, func(m *machine) { m.survivesUpgrades(privateDir) })
}

// 1.5.0 recreates the link at its next start.
func TestDataWithoutItsLinkStays(t *testing.T) {
	fromOldInstallation(t, allInstallers, func(m *machine) {
		m.run("rm " + stateDir)
		m.survivesUpgrades(privateDir)
	})
}

func TestDataStaysOnAVolumeThatWasMountedLater(t *testing.T) {
	fromOldInstallation(t, allInstallers, func(m *machine) {
		m.moveToVolume()
		m.survivesUpgrades(volume)
	})
}

func TestDataStaysOnAVolumeForAllPrivateDirectories(t *testing.T) {
	long(t)
	withEach(t, allInstallers, func(m *machine) {
		m.mountVolume("/var/lib/private")
		m.run("chmod 700 /var/lib/private")
		m.installOld()
		m.push()
		m.survivesUpgrades(volume + "/tidepool")
	})
}

// rejectsUpgrade checks that an installer prints an error of the configuration, and leaves the server running.
func (m *machine) rejectsUpgrade(says, dir string) {
	m.Helper()
	m.keepsRunning(func() {
		if m.installer == site {
			m.fails(site.installNew, says)
			m.run("test /proc/" + mainPID + "/exe -ef /usr/bin/tidepool")
		} else {
			m.prints(m.installer.installNew+" 2>&1 | tee output", says)
			m.prints("cat output", "THE NEXT START WILL FAIL")
		}
	})
	m.servesFrom(dir)
	m.prints("systemctl show --property ExecReload tidepool", "kill -HUP")
}

// Earlier versions ignored this key, so its directory has at most a stale copy.
func TestRejectedUpgradeLeavesTheServerRunning(t *testing.T) {
	withEach(t, shortInstallers(), func(m *machine) {
		m.installOld()
		m.push()
		m.run("cp -a " + stateDir + "/. /srv/tidepool")
		m.configure("data: /srv/tidepool")
		m.rejectsUpgrade("data: /srv/tidepool contradicts TIDEPOOL_DATA=/var/lib/tidepool, where the images are stored: remove this key", privateDir)
		m.push()
		m.run("tidepool status")

		m.run("sed -i /^data:/d " + configFile)
		m.replaceWith(m.installer.installNew, privateDir)
	})
}

func TestUpgradeIsCheckedAsTheServiceWouldStart(t *testing.T) {
	withEach(t, shortInstallers(), func(m *machine) {
		m.installNew()
		m.push()
		// Only the service sees this file, its credential and its variable. The usual file is invalid.
		m.run(`install -m 600 <(echo secret) /root/password && cp -p ` + configFile + ` /etc/tidepool/own.yaml
			echo 'bogus: 1' >` + configFile + `
			echo TIDEPOOL_PASSWORD_QUAY_IO_FILE=/run/credentials/tidepool.service/password >/etc/tidepool/environment`)
		const dropIn = `[Service]
LoadCredential=password:/root/password
Environment=TIDEPOOL_USERNAME_QUAY_IO=ann TIDEPOOL_ACCESS_PULL_PRIVATE=users
EnvironmentFile=/etc/tidepool/environment
ExecStart=
ExecStart=/usr/bin/tidepool serve \
  --config "/etc/tidepool/own.yaml"
`
		m.edit(dropIn)
		m.run("systemctl restart tidepool")
		const upgrade = "export TIDEPOOL_CONFIG=/etc/tidepool/own.yaml; "
		m.replaceWith(upgrade+m.installer.installNew, stateDir)

		m.edit(dropIn + "Environment=TIDEPOOL_MEMORY=plenty") // since the last start
		m.rejectsUpgrade("$TIDEPOOL_MEMORY", stateDir)
		m.run("tidepool reload --config /etc/tidepool/own.yaml") // the server still has its credential
	})
}

func TestDropInForAnotherDirectoryStays(t *testing.T) {
	fromOldInstallation(t, allInstallers, func(m *machine) {
		m.run("systemctl stop tidepool && cp -a " + stateDir + "/. /srv/tidepool")
		m.edit("[Service]\nEnvironment=TIDEPOOL_DATA=/srv/tidepool\nReadWritePaths=/srv/tidepool")
		m.run("systemctl start tidepool")
		m.push()
		m.survivesUpgrades("/srv/tidepool")
		if m.installer == site {
			m.fails("grep ^tidepool: /etc/passwd", "")
		}
	})
}

func TestDynamicUserStaysWithoutItsStateDirectory(t *testing.T) {
	fromOldInstallation(t, allInstallers, func(m *machine) {
		m.run("systemctl stop tidepool && cp -a " + stateDir + "/. /srv/tidepool")
		m.edit("[Service]\nEnvironment=TIDEPOOL_DATA=/srv/tidepool\nReadWritePaths=/srv/tidepool")
		m.run("systemctl start tidepool && rm -r " + stateDir + " " + privateDir)
		m.survivesUpgrades("/srv/tidepool")
	})
}

func TestDynamicUserStaysOnAVolumeThatSystemdDoesNotManage(t *testing.T) {
	long(t)
	withEach(t, allInstallers, func(m *machine) {
		m.mountVolume(stateDir)
		m.run("chmod 777 " + stateDir)
		m.edit("[Service]\nStateDirectory=\nReadWritePaths=" + stateDir)
		m.installOld()
		m.push()
		m.survivesUpgrades(volume)
		m.run("test -L /var/log/tidepool") // an audit log may be on a volume behind it
	})
}

func TestOwnAssertionsStay(t *testing.T) {
	fromOldInstallation(t, []installer{deb}, func(m *machine) {
		m.run(`touch /srv/mounted && sed '/^\[Unit]/a AssertPathExists=/srv/mounted' "$(systemctl show -P FragmentPath tidepool)" >own.service`)
		m.run("mv own.service /etc/systemd/system/tidepool.service && systemctl daemon-reload")
		m.replaceWith(deb.installNew, privateDir)
		m.fails("rm /srv/mounted && systemctl restart tidepool", "Assertion failed")
	})
}

func TestSiteInstallationCanBeRepeatedAfterAnInvalidConfiguration(t *testing.T) {
	long(t)
	withEach(t, []installer{site}, func(m *machine) {
		m.run("mkdir -p /etc/tidepool && echo 'bogus: 1' >/etc/tidepool/config.yaml")
		m.fails(site.installNew, "Job for tidepool.service failed")
		m.run("echo 'offline: true' >/etc/tidepool/config.yaml")
		m.installNew()
		m.hasState("enabled", "active")
	})
}

func TestPackageIsReinstalledEvenIfItsServiceCannotStart(t *testing.T) {
	long(t)
	withEach(t, []installer{deb}, func(m *machine) {
		m.installNew()
		m.run(deb.remove)
		m.configure("bogus: 1")
		m.prints(deb.installNew, "bogus")
		m.hasState("disabled", "inactive")
	})
}

// installOldWithStaticUser installs 1.5.0 as an operator did who turned DynamicUser= off.
func (m *machine) installOldWithStaticUser(moreSettings string) {
	m.Helper()
	m.run("useradd --system --user-group tidepool")
	m.edit("[Service]\nDynamicUser=no\n" + moreSettings)
	m.installOld()
	m.push()
}

func TestOwnStaticUserOnAVolumeStays(t *testing.T) {
	long(t)
	withEach(t, allInstallers, func(m *machine) {
		m.mountVolume(stateDir)
		m.installOldWithStaticUser("")
		m.survivesUpgrades(volume)
	})
}

func TestOwnLinkToAnotherDiskStays(t *testing.T) {
	long(t)
	withEach(t, allInstallers, func(m *machine) {
		m.run("install -d -m 777 /srv/tidepool && ln -s /srv/tidepool " + stateDir)
		m.installOldWithStaticUser("StateDirectory=\nReadWritePaths=/srv/tidepool") // systemd 252 rejects a link as the state directory
		m.survivesUpgrades("/srv/tidepool")
	})
}

func TestUpgradeRepairsAFailedInstallationOnAVolume(t *testing.T) {
	long(t)
	withEach(t, allInstallers, func(m *machine) {
		m.mountVolume(stateDir)
		m.prints(m.installer.installOld+" || true", "Job for tidepool.service failed") // rpm only warns
		m.installNew()
		m.push()
		m.reboot()
		m.servesFrom(volume)
	})
}

// refusesToStart checks that the new unit without its drop-in leaves the old layout alone.
func (m *machine) refusesToStart() {
	m.Helper()
	m.fails("systemctl daemon-reload && systemctl restart tidepool", "Assertion failed")
	m.run("test -L " + stateDir + " -a " + stateDir + " -ef " + volume)
}

func TestRevertedUnitLeavesTheDataAlone(t *testing.T) {
	fromOldInstallation(t, allInstallers, func(m *machine) {
		m.moveToVolume()
		m.installNew()
		m.run("systemctl revert tidepool")
		m.refusesToStart()

		m.run(m.installer.installNew + " || test $? = 3") // a site's service is stopped
		m.run("systemctl start tidepool")
		m.servesFrom(volume)
	})
}

func TestUnitCopiedByHandLeavesTheDataAlone(t *testing.T) {
	fromOldInstallation(t, []installer{site}, func(m *machine) {
		m.moveToVolume()
		m.run("cp /mnt/new-site/tidepool.service /etc/systemd/system")
		m.refusesToStart()

		m.run("cp /mnt/old-site/tidepool.service /etc/systemd/system && systemctl daemon-reload && systemctl start tidepool")
		m.replaceWith("install /mnt/new-site/tidepool /usr/bin && systemctl restart tidepool", volume)
	})
}

func TestOldSiteGetsAGroupForSecrets(t *testing.T) {
	for _, dir := range []string{privateDir, "/srv/tidepool"} {
		t.Run(dir, func(t *testing.T) {
			fromOldInstallation(t, []installer{site}, func(m *machine) {
				changelog, err := os.ReadFile("../../CHANGELOG.md")
				if err != nil {
					m.Fatal(err)
				}
				notes := section{m.T, "CHANGELOG.md", string(changelog)}
				m.installNew()
				if dir != privateDir {
					m.follow("service.md", "Use another path")
				}
				m.run(notes.command("systemctl stop tidepool && useradd"))
				if dir != privateDir {
					m.run(notes.command("chown"))
				}
				m.run("systemctl start tidepool")
				m.follow("access.md", "Add users")
				m.canLogIn()
				m.replaceWith(site.installNew, dir)
				m.canLogIn()
			})
		})
	}
}

// An operator may discard the old layout while the package is removed. The drop-in would then keep the service off a new volume.
func TestDropInGoesWithTheOldLayout(t *testing.T) {
	fromOldInstallation(t, []installer{deb}, func(m *machine) {
		m.installNew()
		m.run(deb.remove + " && mv " + privateDir + " " + volume + " && rm " + stateDir)
		m.mountVolume(stateDir)
		m.installNew()
		m.servesFrom(volume)
	})
}
