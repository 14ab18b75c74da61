package servicetest

import (
	"crypto/tls"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// followedSections are the sections of service.md whose blocks the tests below run.
var followedSections = []string{
	"Change the configuration", "Files that only root can read", "An HTTP proxy",
	"Move the data to another disk", "Use another path", "Restore a copy of the data directory",
}

// No other test runs the commands of that page, because they change /etc.
func TestEverySectionOfTheServicePageIsFollowed(t *testing.T) {
	for _, part := range subheading.Split(manualPage(t, "service.md"), -1) {
		heading, text, _ := strings.Cut(part, "\n")
		if codeBlock.MatchString(text) != slices.Contains(followedSections, heading) {
			t.Errorf("docs/service.md, %s: want a test and an entry in followedSections if, and only if, it has code blocks", heading)
		}
	}
}

// onNewInstallation runs a test of the manual with the package and with the site installer.
func onNewInstallation(t *testing.T, test func(*machine)) {
	long(t)
	withEach(t, []installer{deb, site}, func(m *machine) {
		m.installNew()
		m.push()
		test(m)
	})
}

// inBothLayouts also runs it after an upgrade, where the data is behind a link and a site has a dynamic user.
func inBothLayouts(t *testing.T, test func(*machine)) {
	t.Parallel()
	t.Run("new", func(t *testing.T) { onNewInstallation(t, test) })
	t.Run("upgraded", func(t *testing.T) {
		fromOldInstallation(t, []installer{deb, site}, func(m *machine) {
			m.installNew()
			test(m)
		})
	})
}

func TestManualUnitByHand(t *testing.T) {
	long(t)
	withEach(t, []installer{{name: "by hand"}}, func(m *machine) {
		m.run(section{m.T, "docs/service.md", manualPage(m.T, "service.md")}.command("useradd"))
		m.run("install /mnt/new-site/tidepool /usr/bin && cp /mnt/new-site/tidepool.service /etc/systemd/system && systemctl enable --now tidepool")
		m.servesFrom(stateDir)
	})
}

// servedCertificate is a command that prints the serial number of the certificate that clients get.
func (m *machine) servedCertificate() string {
	return "openssl s_client -connect " + m.registry + " </dev/null 2>/dev/null | openssl x509 -noout -serial"
}

func TestManualCheckFindsWhatOnlyRootCanRead(t *testing.T) {
	onNewInstallation(t, func(m *machine) {
		m.run("tidepool cert tidepool.corp && install -m 600 <(echo secret) /etc/tidepool/password && cp " + configFile + " valid.yaml")
		for _, keys := range []string{
			"access: {tls_cert: /root/.config/tidepool/tls/tidepool.corp/tls.crt, tls_key: /root/.config/tidepool/tls/tidepool.corp/tls.key}",
			"{access: {pull_private: anyone}, upstreams: {docker.io: {credentials: [{username: acme, password_file: /etc/tidepool/password}]}}}",
		} {
			m.configure(keys)
			m.run("tidepool config check")
			m.fails(m.applyCommands(), "permission denied")
			m.servesFrom(stateDir)
			m.run("cat valid.yaml >" + configFile)
		}
	})
}

func TestManualCredentialsChangeAtARestart(t *testing.T) {
	const issue = `mkdir -p /etc/ssl/private && umask 077 && openssl req -x509 -newkey ed25519 -nodes -subj /CN=tidepool.corp \
		-addext subjectAltName=DNS:tidepool.corp -out /etc/ssl/private/tidepool.crt -keyout /etc/ssl/private/tidepool.key`
	const issued = "openssl x509 -noout -serial -in /etc/ssl/private/tidepool.crt"
	onNewInstallation(t, func(m *machine) {
		m.run(issue)
		m.follow("service.md", "Files that only root can read")
		first := m.run(issued)
		m.prints(m.servedCertificate(), first)

		m.run(issue)
		m.run("systemctl reload tidepool")
		m.await("journalctl -u tidepool | grep 'configuration reloaded'")
		m.prints(m.servedCertificate(), first)
		m.run(manualSection(m.T, "service.md", "Files that only root can read").command("systemctl restart"))
		m.prints(m.servedCertificate(), m.run(issued))
		m.fails("systemctl stop tidepool && tidepool config check", "no such file")
	})
}

func (m *machine) canLogIn() {
	m.Helper()
	const login = "curl -sS -o /dev/null -w '%{http_code}' http://127.0.0.1:5000/v2/ -u ann:"
	m.prints(login+typedPassword, "200")
	m.prints(login+"wrong", "401")
}

func TestManualUsers(t *testing.T) {
	onNewInstallation(t, func(m *machine) {
		m.follow("access.md", "Add users")
		m.canLogIn()
		m.run("tidepool token create ci --tokens /etc/tidepool/tokens && runuser -u tidepool -- test -r /etc/tidepool/tokens")
	})
}

// dockerHub starts a mock of Docker Hub with the image acme/app:1, which the machine trusts and its service may use.
func (m *machine) dockerHub(listener net.Listener) *origintest.Origin {
	m.Helper()
	hub := origintest.New()
	hub.PutImage("acme/app", "1", origintest.Spec{})
	hub.RequireToken(origintest.TokenServer{Realm: "https://auth.docker.io/token"})
	ca, err := origintest.NewCA()
	m.must(err)
	certificate, err := ca.Issue(time.Now().Add(time.Hour), "registry-1.docker.io", "auth.docker.io")
	m.must(err)
	server := hub.Server()
	server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{certificate}}
	go server.ServeTLS(listener, "", "") // until Close
	m.Cleanup(func() { _ = server.Close() })

	m.write("hub.crt", string(ca.PEM()))
	m.trustCA("hub.crt")
	m.configure("offline: false")
	return hub
}

// e2e follows the whole page, but without systemd's restrictions.
func TestManualTeamServer(t *testing.T) {
	const hubAddress = "203.0.113.1" // on the machine's own interface; a public registry must not have a private address
	onNewInstallation(t, func(m *machine) {
		m.addAddress(hubAddress + "/32")
		m.run("printf '" + hubAddress + " registry-1.docker.io auth.docker.io\\n127.0.0.1 tidepool.corp\\n' >>/etc/hosts")
		hub := m.dockerHub(m.listen(hubAddress + ":443"))
		hub.Account("acme", "dckr_pat_YOUR_TOKEN")
		hub.Private()

		m.follow("team-server.md", "2. Configure")
		m.fails("runuser -u tidepool -- cat /etc/tidepool/tls/ca.key", "Permission denied")
		m.fails("runuser -u nobody -- cat /etc/tidepool/docker.token", "Permission denied")

		m.run("cat hub.crt /etc/tidepool/tls/ca.crt >both.crt")
		m.trustCA("both.crt")
		m.configure("{listen: '127.0.0.1:443', access: {pull_private: anyone}, upstreams: {apps.corp: {type: hosted}}}")
		m.run(m.applyCommands())
		m.registry = "tidepool.corp:443"
		m.servesFrom(stateDir)
		m.run("crane pull " + m.registry + "/acme/app:1 app.tar")

		before := m.run(m.servedCertificate())
		m.run(section{m.T, "docs/tls.md", manualPage(m.T, "tls.md")}.command("tidepool cert --renew"))
		m.await(m.servedCertificate() + " | grep -vx " + before)
	})
}

// The machine cannot resolve Docker Hub's names, so only the proxy leads there.
func TestManualHTTPProxy(t *testing.T) {
	onNewInstallation(t, func(m *machine) {
		hub, err := net.Listen("tcp", "127.0.0.1:0")
		m.must(err)
		m.dockerHub(hub)
		m.run("echo '127.0.0.1 proxy.corp' >>/etc/hosts")
		go http.Serve(m.listen("127.0.0.1:3128"), tunnelTo(hub.Addr().String(), "acme:p@ss/word")) // until the listener is closed

		m.follow("service.md", "An HTTP proxy")
		m.run("crane pull 127.0.0.1:5000/acme/app:1 app.tar")
		m.fails("systemctl show tidepool | grep p%40ss", "")
	})
}

// tunnelTo is an HTTP proxy that connects clients with the right credentials to one address, whatever they ask for.
func tunnelTo(address, credentials string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(credentials)) {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		server, err := net.Dial("tcp", address)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer server.Close()
		w.WriteHeader(http.StatusOK)
		client, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer client.Close()
		go io.Copy(server, buffered) // until either side is closed
		_, _ = io.Copy(client, server)
	}
}

func TestManualAnotherDisk(t *testing.T) {
	inBothLayouts(t, func(m *machine) {
		blocks := manualSection(m.T, "service.md", "Move the data to another disk").exactly(2, "sh")
		move, free := blocks[0], blocks[1]
		const listOldCopy = "unshare --mount sh -c 'umount /var/lib/tidepool && ls -A /var/lib/tidepool/'"

		// Neither block may do harm out of order, or over a stale copy.
		m.fails(free, "")
		m.run("mkdir /srv/tidepool")
		m.fails(move, "File exists")
		m.run("rmdir /srv/tidepool")
		m.servesFrom(stateDir)

		m.run(move)
		m.push()
		m.fails(move, "is a mountpoint")
		m.fails(strings.ReplaceAll(free, "team/app:1", "team/app:missing"), "missing")
		m.prints(listOldCopy, "store")

		m.run(free)
		m.servesFrom("/srv/tidepool")
		if left := m.run(listOldCopy); left != "" {
			m.Errorf("want the old copy deleted, got:\n%s", left)
		}
		m.reboot()
		m.servesFrom("/srv/tidepool")
		m.replaceWith(m.installer.installNew, "/srv/tidepool")
	})
}

func TestManualAnotherPath(t *testing.T) {
	inBothLayouts(t, func(m *machine) {
		steps := manualSection(m.T, "service.md", "Use another path")
		m.run(steps.onlyBlock("sh"))
		m.configure(steps.onlyBlock("yaml"))
		m.push()
		m.run("find " + stateDir + "/ -mindepth 1 -delete")
		m.reboot()
		m.servesFrom("/srv/tidepool")
	})
}

func TestManualRestoreOfACopy(t *testing.T) {
	inBothLayouts(t, func(m *machine) {
		restore := manualSection(m.T, "service.md", "Restore a copy of the data directory").onlyBlock("sh")
		m.fails(restore, "No such file")
		m.servesFrom(stateDir)

		m.run("tidepool recall --yes --because 'a test' docker.io/library/bad@sha256:" + strings.Repeat("1", 64))
		for _, copyAsRoot := range []string{ // only images and decisions, and a whole cache as air-gap.md has it
			"mkdir -p /backup/tidepool && cd /var/lib/tidepool && shopt -s nullglob && cp -r --parents store/{pins,blobs,*.jsonl} *.jsonl /backup/tidepool",
			"mkdir /backup && cp -r /var/lib/tidepool/. /backup/tidepool && rm -f /backup/tidepool/{id,store/CLEAN}",
		} {
			m.run("systemctl stop tidepool && rm -rf /backup && " + copyAsRoot)
			m.loseData()
			m.run(restore)
			m.servesFrom(stateDir)
			m.prints("tidepool recall", "a test")
			m.push()
		}
	})
}

func (m *machine) loseData() {
	m.Helper()
	m.run("systemctl stop tidepool && find " + stateDir + "/ -mindepth 1 -delete && systemctl start tidepool")
	m.fails("crane digest "+m.image("1"), "UNKNOWN")
}

func TestManualRestoreOfABackup(t *testing.T) {
	onNewInstallation(t, func(m *machine) {
		backUp, restore, _ := strings.Cut(manualSection(m.T, "backup.md", "Backup").onlyBlock("sh"), "tidepool import")
		m.run(backUp)
		m.loseData()
		m.run("tidepool import" + restore)
		m.servesFrom(stateDir)
	})
}

func TestManualSiteFromThePackage(t *testing.T) {
	long(t)
	withEach(t, []installer{deb}, func(m *machine) {
		steps := manualSection(m.T, "air-gap.md", "A site without the installer")
		blocks := steps.exactly(2, "sh")
		_, export, _ := strings.Cut(manualSection(m.T, "air-gapped-site.md", "1. Export a bundle").onlyBlock("sh"), ".deb\n")
		m.installNew()
		m.push()
		m.run("mkdir -p /media/usb\n" + strings.Replace(export, "alpine:3", "apps.corp/team/app:1", 1))
		m.run("dpkg --purge tidepool && rm -r " + stateDir)

		m.installNew()
		m.run(strings.Replace(blocks[0], "tidepool serve &", steps.command("systemctl"), 1))
		m.run(blocks[1])
		m.servesFrom(m.run("sed -n 's/^data: //p' " + configFile))
	})
}
