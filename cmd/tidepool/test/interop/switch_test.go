package interop

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// installation is a way to run distribution: with the file of its image, and environment variables.
type installation struct {
	isMirror, hasLogins, hasTLS, isReadOnly, isBehindNginx bool
	allowsDeletes                                          bool
}

var installations = map[string]installation{
	"mirror":        {isMirror: true},
	"mirror-logins": {isMirror: true, hasLogins: true},
	"plain":         {},
	"htpasswd-tls":  {hasLogins: true, hasTLS: true, allowsDeletes: true},
	"air-gap":       {isReadOnly: true},
	"behind-nginx":  {isBehindNginx: true},
}

// stockFiles have the settings of the images of distribution 2.8 and 3, by program.
var stockFiles = map[string]string{
	"docker-registry": `version: 0.1
storage: {cache: {blobdescriptor: inmemory}, filesystem: {rootdirectory: /var/lib/registry}}
http: {addr: ":5000", headers: {X-Content-Type-Options: [nosniff]}}
`,
	"registry": `version: 0.1
storage: {delete: {enabled: true}, cache: {blobdescriptor: inmemory}, filesystem: {rootdirectory: /var/lib/registry}}
http: {addr: ":5000", debug: {addr: ":5001", prometheus: {enabled: true}}, headers: {X-Content-Type-Options: [nosniff]}}
`,
}

// TestClientsNoticeNoSwitch replaces distribution as docs/moving.md says, and goes back. Clients on another host make the same requests
// before, afterwards and in the end, and try the denied ones after every step. One case runs with the ordinary tests.
func TestClientsNoticeNoSwitch(t *testing.T) {
	for program := range stockFiles {
		for name, i := range installations {
			t.Run(name+"-with-"+program, func(t *testing.T) {
				testenv.Extended(t)
				enter := inNetwork
				if program == "docker-registry" && name == "htpasswd-tls" {
					enter = testenv.InNetwork
				}
				if enter(t, program, "nginx", "containerd", "ctr", "skopeo", "crane", "docker", "curl", "jq", "nsenter", "unshare", "ss") {
					i.allowsDeletes = i.allowsDeletes || program == "registry"
					(&migration{site: newSite(t), installation: i, program: program}).run()
				}
			})
		}
	}
}

// migration is a site with an installation that is being replaced.
type migration struct {
	*site
	installation
	program string
	digests map[string]string // by the names that the requests use
}

const (
	trialAddress = "127.0.0.1:5050"
	configFile   = "/etc/tidepool/config.yaml"
)

func (m *migration) run() {
	t := m.t
	must(t, os.WriteFile(m.host.path("/etc/distribution/config.yml"), []byte(stockFiles[m.program]), 0o600))
	m.fill()
	m.prepareClients()
	old := m.runDistribution()
	if m.isBehindNginx {
		m.runNginx()
	}
	m.checkAll(before)

	m.step(strings.Replace(recipe(t, "moving.md", "docker exec registry"), "docker exec registry", old.dockerExec(), 1))
	converted := read(t, m.host.path(configFile))
	if m.isMirror && m.hasLogins {
		m.host.sh("echo '" + password + "' >/etc/tidepool/password-docker.io")
	}
	m.step(recipe(t, "moving.md", "tidepool config check"))
	if m.isMirror {
		old.stop()
	} else {
		m.importImages(old, converted)
	}
	pool := m.runTidepool(strings.Replace(converted, "listen: "+trialAddress, fmt.Sprintf("listen: %q", m.published()), 1), listen)
	m.checkAll(after)

	if !m.isMirror {
		stock := m.runContainer(m.program, trialAddress)
		m.logIn(listen)
		m.step(recipe(t, "moving.md", "crane catalog --insecure"))
		stock.stop()
	}
	must(t, pool.Stop())
	m.runDistribution()
	m.checkAll(back)
}

// importImages takes the manual's steps from the first start of tidepool until both registries are stopped.
func (m *migration) importImages(old *container, config string) {
	if m.isReadOnly {
		config = strings.Replace(config, "rules: [", "rules: ["+recipe(m.t, "moving.md", `{who: "network:`)+", ", 1)
	}
	pool := m.runTidepool(config, trialAddress)
	m.checkNothingOpened("the start")
	m.logIn(trialAddress)
	importCommand := recipe(m.t, "moving.md", "tidepool import /var")
	m.step(importCommand)
	if !m.isReadOnly { // a late push, which the second import must bring
		m.other.sh(m.functions(user) + "crane tag --insecure $REGISTRY/team/late@" + m.digests["next"] + " 1")
		m.digests["late"] = m.digests["next"]
	}
	old.stop()
	m.step(importCommand)
	must(m.t, pool.Stop())
}

// step runs commands of the manual on the registry's host.
func (m *migration) step(commands string) {
	m.t.Helper()
	m.t.Logf("%s\n%s", commands, m.host.sh(commands))
	m.checkNothingOpened(commands)
}

func (m *migration) logIn(address string) {
	if m.hasLogins {
		m.host.sh("echo '" + password + "' >password.txt")
		m.step(strings.Replace(recipe(m.t, "moving.md", "docker login"), trialAddress, address, 1))
	}
}

// published returns where the container's port is published.
func (i installation) published() string {
	if i.isBehindNginx {
		return listen
	}
	return ":5000"
}

func (m *migration) runDistribution() *container {
	var env []string
	add := func(isSet bool, variables ...string) {
		if isSet {
			env = append(env, variables...)
		}
	}
	add(m.isMirror, "REGISTRY_PROXY_REMOTEURL=https://registry-1.docker.io")
	add(m.isMirror && m.hasLogins, "REGISTRY_PROXY_USERNAME=site", "REGISTRY_PROXY_PASSWORD="+password)
	add(m.hasLogins, "REGISTRY_AUTH=htpasswd", "REGISTRY_AUTH_HTPASSWD_REALM=Registry", "REGISTRY_AUTH_HTPASSWD_PATH="+m.users)
	add(m.hasTLS, "REGISTRY_HTTP_TLS_CERTIFICATE="+m.certificate.cert, "REGISTRY_HTTP_TLS_KEY="+m.certificate.key)
	add(m.hasTLS, "REGISTRY_STORAGE_DELETE_ENABLED=true")
	add(m.isReadOnly, `REGISTRY_STORAGE_MAINTENANCE_READONLY={"enabled": true}`)
	return m.runContainer(m.program, m.published(), env...)
}

func (m *migration) runTidepool(config, address string) *programtest.Process {
	must(m.t, os.WriteFile(m.host.path(configFile), []byte(config), 0o600))
	return start(m.t, m.host.command("tidepool", "serve", "--data", "/var/lib/tidepool", "--disk", "256MiB"), "tcp", address)
}
