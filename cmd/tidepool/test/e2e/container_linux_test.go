package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// dockerHostScript prepares a mount namespace for dockerd. Only tidepool.corp resolves there, so the daemon cannot fall back to a registry.
const dockerHostScript = `mount --make-rprivate /
for dir in /run /etc/docker /opt; do mount -t tmpfs tmpfs $dir; done
printf '127.0.0.1 localhost\n%s tidepool.corp\n' "$ADDRESS" >/run/hosts && mount --bind /run/hosts /etc/hosts
echo "nameserver $ADDRESS" >/run/resolv.conf && mount --bind /run/resolv.conf /etc/resolv.conf
docker() { if [ "$1" = compose ]; then docker-compose "${@:2}"; else /usr/bin/docker "$@"; fi; }
tidepool() { "$PROGRAM" "$@"; }
start_docker() {
  dockerd --data-root "$(mktemp -d -p /run)" --storage-driver vfs --cgroup-parent "$CGROUP" "$@" >>dockerd.log 2>&1 &
  daemon=$!
  until docker version >/dev/null 2>&1; do kill -0 $daemon; sleep 0.1; done
}
stop_docker() { kill $daemon; wait $daemon; }
fails() { ! "$@"; }
trap 'stop_docker; find /sys/fs/cgroup -depth -type d -path "*/$CGROUP*" -delete' EXIT
set -x
`

// newDockerHost returns a page of the manual and a Docker Hub; nil if the test has run in a network of its own.
func newDockerHost(t *testing.T, page string, programs ...string) *guide {
	g := &guide{t: t, page: read(t, "../../../../docs/"+page), hub: origintest.New()}
	if !testenv.InNetwork(t, append(programs, "dockerd", "iptables", "unshare", "curl")...) {
		return nil
	}
	for _, address := range []string{gateway, hubAddress} {
		testenv.Arrange(t, "ip", "address", "add", address, "dev", "lo")
	}
	g.shared = t.TempDir()
	return g
}

// onDockerHost runs commands in g.shared. Each must succeed, and all processes end with them.
func (g *guide) onDockerHost(script string) {
	g.t.Helper()
	bin, err := programtest.StaticBinary() // the image has no C library
	must(g.t, err)
	ctx, cancel := context.WithTimeout(g.t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--mount-proc", "--pid", "--kill-child", "bash", "-ec", dockerHostScript+script)
	cmd.Dir = g.shared
	cmd.Env = []string{"PATH=" + systemPath, "HOME=" + g.shared, "PROGRAM=" + bin, "ADDRESS=" + gateway, "CGROUP=tidepool-" + rand.Text()}
	out, err := cmd.CombinedOutput()
	g.said = string(out)
	if err != nil {
		g.t.Fatalf("%v\n%s", err, out)
	}
}

// toolchainScript creates a stand-in for the Dockerfile's base image, which cannot be pulled here. Its go copies the program under test, and
// its CA certificates are those of the test's Docker Hub.
const toolchainScript = `mkdir -p toolchain/bin toolchain/etc/ssl/certs
cp "$(command -v busybox)" "$PROGRAM" toolchain/bin/
for tool in sh cp mkdir chmod; do ln -s busybox toolchain/bin/$tool; done
mv "toolchain/bin/${PROGRAM##*/}" toolchain/compiled
install -m 644 ca.pem toolchain/etc/ssl/certs/ca-certificates.crt
cat >toolchain/bin/go <<'END'
#!/bin/sh -e
[ "$1" = build ] || exit 0
[ "${GOOS:-linux}/${GOARCH:-$NATIVE}" = "linux/$NATIVE" ]
while [ "$1" != -o ]; do shift; done
mkdir -p "${2%/*}" && cp /compiled "$2"
END
chmod +x toolchain/bin/go
tar -C toolchain -c . | docker import --change "ENV PATH=/bin NATIVE=$ARCH" - "$(grep -o 'golang:[^ ]*' checkout/Dockerfile)"
`

// containerChecks follow the page's commands. They use the restored and upgraded server, and then make common mistakes, whose errors
// must name the fix.
const containerChecks = `
docker rmi tidepool.corp:5000/apps.corp/team/app:1
docker pull tidepool.corp:5000/apps.corp/team/app:1
docker exec tidepool tidepool doctor apps.corp/team/app:1
docker exec tidepool tidepool cert tidepool.corp
fails docker exec tidepool tidepool token create other
docker run --rm --user "$(id -u)" -v "$PWD/config:/etc/tidepool" tidepool token revoke ci --tokens /etc/tidepool/tokens
while docker login -u ci --password-stdin tidepool.corp:5000 <ci-token; do sleep 0.2; done

echo PUBLIC_URL=http://tidepool.corp:5000 >>.env && docker compose up -d && ready
fails docker login -u ann --password-stdin tidepool.corp:5000 <password
fails docker exec tidepool tidepool doctor
docker exec tidepool tidepool config check
echo PUBLIC_URL=http://tidepool.corp:8000 >>.env && docker compose up -d && ready
docker inspect --format 'version {{index .Config.Labels "org.opencontainers.image.version"}}' tidepool
curl -fsS -u "ann:$(cat password)" localhost:5001/api/v1/session
curl -s -o /dev/null -w '\nanonymous admin %{http_code}\n' localhost:5001/api/v1/status
tar -tzf report.tar.gz
fails docker exec tidepool tidepool debug
docker compose down

mkdir bound
fails docker run --rm -v "$PWD/bound:/var/lib/tidepool" tidepool
chown -R 65532 bound
run() { docker rm -f tidepool; docker run -d --name tidepool -p 5000-5001:5000-5001 -v "$PWD/bound:/var/lib/tidepool" "$@"; ready; }
press() { curl -sS --fail-with-body -X PUT -H 'Sec-Fetch-Site: same-origin' --json '{"offline": true}' tidepool.corp:5001/api/v1/offline; }
docker logout localhost:5000
run tidepool
fails curl -sS localhost:5001
docker logs tidepool
run -e TIDEPOOL_ADMIN=:5001 -e TIDEPOOL_HOSTED=apps.corp tidepool
fails press
curl -fsS localhost:5001/api/v1/status >/dev/null
docker exec tidepool tidepool offline off
fails docker push localhost:5000/apps.corp/team/app:1
run -e TIDEPOOL_ADMIN=:5001 -e TIDEPOOL_ACCESS_OPEN=true tidepool
fails press
run -e TIDEPOOL_ADMIN=:5001 -e TIDEPOOL_HOSTED=apps.corp -e TIDEPOOL_ACCESS_URL=http://tidepool.corp:5000 -e TIDEPOOL_ACCESS_OPEN=true tidepool
press
docker push localhost:5000/apps.corp/team/app:1
`

// rejectedUpgrade checks that the old container keeps running if the new image rejects the configuration.
const rejectedUpgrade = `old=$(docker ps --quiet)
echo 'data: /srv/tidepool' >>config/config.yaml
fails upgrade
test "$(docker ps --quiet)" = "$old"
ready
sed -i '$d' config/config.yaml
`

// TestContainerPage runs the page's commands in order. The legacy builder makes the first image, and BuildKit the one for the upgrade.
func TestContainerPage(t *testing.T) {
	testenv.NeedsLong(t)
	g := newDockerHost(t, "container.md", "docker-compose", "openssl", "busybox")
	if g == nil {
		return
	}
	g.hub.Account("acme", "dckr_pat_example")
	g.serveHub()
	must(t, os.Mkdir(filepath.Join(g.shared, "checkout"), 0o755))
	for _, name := range []string{"Dockerfile", ".dockerignore", "go.mod", "go.sum"} {
		mustWrite(t, filepath.Join(g.shared, "checkout", name), read(t, "../../../../"+name))
	}
	build := regexp.MustCompile("`(docker build .*?)`").FindStringSubmatch(g.page)[1]
	blocks := guideBlock.FindAllStringSubmatch(g.page, -1)
	mustWrite(t, filepath.Join(g.shared, "compose.yaml"), blocks[0][1])
	mustWrite(t, filepath.Join(g.shared, "compose.override.yaml"),
		fmt.Sprintf(`services: {tidepool: {extra_hosts: ["registry-1.docker.io:%s", "auth.docker.io:%[1]s", "tidepool.corp:%s"]}}`,
			hubAddress, gateway))
	script := "ready() { until docker exec tidepool tidepool health; do sleep 0.2; done; }\nsudo() { \"$@\"; }\nstart_docker\n" +
		"ARCH=" + own().Architecture + "\n" + toolchainScript + "(cd checkout; DOCKER_BUILDKIT=0 " + build + ")\n"
	for _, block := range blocks[1:] {
		switch {
		case strings.Contains(block[1], "tidepool import"):
			script += "docker exec tidepool tidepool config show\ndocker compose down --volumes\n"
		case strings.Contains(block[1], "compose run"):
			script += "(cd checkout; DOCKER_BUILDKIT=1 " + build + " --build-arg VERSION=2)\n"
			script += "upgrade() {\n" + block[1] + "}\n" + rejectedUpgrade
		}
		script += block[1] + "ready\n"
	}
	g.onDockerHost(script + containerChecks)
	g.shows(`^docker.io/library/alpine:3 `, `username.*acme`, `^version 2$`, `"url": ?"http://tidepool.corp:8000"`, `^anonymous admin 401`,
		`^tidepool-debug/status.json`, `read-only file system.*-o -`, `sudo chown -R 65532`, `only inside this container: set TIDEPOOL_ADMIN`,
		`put the name in access.url \(TIDEPOOL_ACCESS_URL`, `^Successfully tagged tidepool`, `^ok .*pull docker.io/library/alpine:3`,
		`is inside the data directory`, `^Run this command in another container`, `^ERROR address: clients cannot use http://tidepool.corp:5000`,
		`the server has TLS, but`, `may not use the admin API: run the command on the server`)
	g.fetchedOnce("library/alpine")
}

// TestDockerInCI pulls and builds with each way in which the manual configures dockerd.
func TestDockerInCI(t *testing.T) {
	testenv.NeedsLong(t)
	g := newDockerHost(t, "ci.md")
	if g == nil {
		return
	}
	for n, repo := range []string{"library/base", "library/tool", "org/app"} {
		g.hub.PutImage(repo, "1", origintest.Spec{Seed: uint64(n), Platforms: []string{own().String()}})
	}
	hub := origintest.Serve(t, g.hub).URL
	g.onDockerHost(`tidepool serve --listen :5000 --data /run/cache --upstream docker.io=` + hub + ` --upstream ghcr.io=` + hub + ` 2>server.log &
until tidepool health; do sleep 0.1; done
build() { echo 'FROM base:1' | DOCKER_BUILDKIT=1 docker build -; }
job() { build; docker pull tool:1; docker pull tidepool.corp:5000/ghcr.io/org/app:1; }

start_docker ` + regexp.MustCompile(`--registry-mirror=\S+ --insecure-registry=\S+`).FindString(g.page) + `
job
stop_docker

` + regexp.MustCompile(`tidepool setup docker .*`).FindString(g.page) + `
start_docker --config-file /opt/dind-daemon.json
job
stop_docker

echo '{"insecure-registries": ["10.1.0.1:5000"]}' >/etc/docker/daemon.json
start_docker
fails build
tidepool setup docker --write --address http://10.1.0.1:5000
fails tidepool setup docker --check
stop_docker
start_docker
tidepool setup docker --check
build`)
	g.fetchedOnce("library/base")
}
