package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestGuideTeamServer(t *testing.T) {
	testenv.Extended(t)
	g := newGuide(t, "team-server.md", "10.1.0.2 tidepool.corp\n", "podman")
	if g == nil {
		return
	}
	g.hub.Account("acme", "dckr_pat_YOUR_TOKEN")
	g.hub.RateLimit(200, 6*time.Hour, "acme")
	g.machine("10.1.0.2", "the server", prometheusHost)
	g.machine("10.1.1.5", "each client")
	g.machine("10.1.2.5", "each client")
	g.follow()
	setUp, _ := alertSteps(t)
	g.followSteps(setUp)
	g.on(g.machines["the server"][0], `sed -i 's/pull_limit <= 0.1/pull_limit < 1/' /etc/prometheus/tidepool.yaml # so that one pull is enough
systemctl restart prometheus
until promtool query instant http://localhost:9090 'ALERTS{alertstate="firing"}' | grep TidepoolPullLimitNear; do sleep 1; done`)
	g.shows(`^office +.* 0 +[12] +0.00 +[\d.]+ KiB +[\d.]+ KiB$`, `^ci +.* [12] +0 +0.00 +[\d.]+ KiB +0 B$`, `19\d of 200`,
		`alertname="TidepoolPullLimitNear", alertstate="firing"`)
	g.fetchedOnce("library/alpine")
}

// anotherCommit pushes the same project again, as a runner without local layers, and does not sign it.
const anotherCommit = `IMAGE=tidepool.corp:5000/apps.corp/team/app
podman rmi --all --force
podman build --layers --cache-from tidepool.corp:5000/apps.corp/cache/app --label commit=2 -t $IMAGE:unsigned app
podman push $IMAGE:unsigned
podman push $IMAGE:unsigned tidepool.corp:5000/apps.corp/tema/app:1
skopeo copy docker://$IMAGE:3f2c1ab docker://$IMAGE:vendor-update
podman push $IMAGE:unsigned $IMAGE:vendor-update
if podman push $IMAGE:unsigned $IMAGE:v1.0.0; then false; fi`

func TestGuideCIRegistry(t *testing.T) {
	testenv.NeedsLong(t)
	cosign := cmp.Or(os.Getenv("COSIGN_BINARY"), "cosign")
	g := newGuide(t, "ci-registry.md", "10.1.0.2 tidepool.corp\n", "podman", "skopeo", "jq", "update-ca-certificates", cosign)
	if g == nil {
		return
	}
	g.hub.Account("acme", "dckr_pat_YOUR_TOKEN")
	g.machine("10.1.0.2", "the server")
	g.machine("10.1.1.5", "the runner")
	g.machine("10.1.1.6", "each client")
	g.machine("10.1.2.5", "each node")
	runner, node := g.machines["the runner"][0], g.machines["each node"][0]
	cosign, err := exec.LookPath(cosign)
	must(t, err)
	testenv.Arrange(t, "cp", cosign, fmt.Sprintf("/proc/%d/root/usr/local/bin/cosign", runner))
	g.follow()
	g.shows(`\tci\tpush\tteam/app\t3f2c1ab$`, `\tci\tpush\tteam/app\tv1.0.0$`, `\tnodes\tpull\tteam/app\tv1.0.0$`)

	g.on(runner, anotherCommit)
	g.on(node, "for image in team/app:unsigned tema/app:1; do if podman pull tidepool.corp:5000/apps.corp/$image; then false; fi; done")
	g.on(g.machines["the server"][0], "if tidepool show apps.corp/team/app:v1.0.0; then false; fi; tidepool status | grep '^Health  *ok'")
	g.shows(`Cache pulled from remote`, `v1.0.0 exists and cannot be changed`, `not signed`)

	_, forTeam, _ := strings.Cut(read(t, "../../../../docs/team-server.md"), "## 3. ")
	g.followSteps(forTeam)
	g.on(g.machines["each client"][0], `export HOME=$(mktemp -d) # the machines share a home directory, which has the runner's login
podman pull tidepool.corp:5000/docker.io/library/alpine:3
if podman pull tidepool.corp:5000/apps.corp/team/app:v1.0.0; then false; fi`)
	g.fetchedOnce("library/alpine")
}

func TestGuideAirGappedSite(t *testing.T) {
	testenv.NeedsLong(t)
	g := newGuide(t, "air-gapped-site.md", "", "podman")
	if g == nil {
		return
	}
	g.machine("10.1.0.2", "the connected host")
	g.machine("10.9.0.2", "the server", prometheusHost)
	g.machine("10.9.0.3", "each client")
	g.follow()
	setUp, trigger := alertSteps(t)
	g.followSteps(setUp + trigger)
	g.shows(`Clients pull from 10.9.0.2:5000`, `alertname="TidepoolDown", alertstate="firing"`)
	g.fetchedOnce("library/alpine")
}

func TestGuideThreeMembers(t *testing.T) {
	testenv.NeedsLong(t)
	g := newGuide(t, "three-members.md", "10.1.0.11 tidepool.corp\n10.1.0.12 tidepool.corp\n10.1.0.13 tidepool.corp\n", "containerd", "ctr")
	if g == nil {
		return
	}
	g.machine("10.1.0.11", "each server", "one server", "the server")
	g.machine("10.1.0.12", "each server", prometheusHost)
	g.machine("10.1.0.13", "each server")
	g.machine("10.1.1.5", "each node")
	g.machine("10.1.2.5", "each node")
	for _, node := range g.machines["each node"] {
		g.on(node, `mkdir /etc/containerd
printf 'version = 2\n[plugins."io.containerd.grpc.v1.cri".registry]\nconfig_path = "/etc/containerd/certs.d"\n' >/etc/containerd/config.toml
systemctl start containerd`)
	}
	g.follow()
	setUp, trigger := alertSteps(t)
	g.followSteps(strings.Replace(setUp, `"127.0.0.1:5001"`, `"10.1.0.11:5002", "10.1.0.12:5002", "10.1.0.13:5002"`, 1) + trigger)
	g.shows(`^hall-a `, `^hall-b +.* [12] +0 +0.00 +[\d.]+ KiB +0 B$`, `alertname="TidepoolDown", alertstate="firing", instance="10.1.0.11:5002"`)
	g.fetchedOnce("library/alpine")
}

// singleServer has users, a token and a recall.
const singleServer = `apt install -y ./tidepool_*.deb
cat > /etc/tidepool/config.yaml <<'END'
listen: :5000
data: /var/lib/tidepool
access: {htpasswd: /etc/tidepool/users, tokens: /etc/tidepool/tokens, pull_private: users}
END
echo old | tidepool passwd ann
echo his | tidepool passwd bob
tidepool token create ci > ci.token
echo new > password.txt
systemctl restart tidepool
curl -fsS http://tp1.corp:5000/v2/library/nginx/manifests/1-alpine >/dev/null
tidepool recall nginx:1-alpine --because CVE-1 --yes`

const addHubAccount = `install -m 640 -g tidepool <(echo dckr_pat_YOUR_TOKEN) /etc/tidepool/hub-token
echo 'upstreams: {docker.io: {credentials: [{username: acme, password_file: /etc/tidepool/hub-token}]}}' >> /etc/tidepool/config.yaml`

func TestGuideGrowAndChange(t *testing.T) {
	testenv.NeedsLong(t)
	g := newGuide(t, "cluster.md", "10.1.0.11 tp1.corp\n10.1.0.12 tp2.corp\n10.1.0.13 tp3.corp\n")
	if g == nil {
		return
	}
	g.hub.Account("acme", "dckr_pat_YOUR_TOKEN")
	g.machine("10.1.0.11", "the first server")
	g.machine("10.1.0.12", "the other servers")
	g.machine("10.1.0.13", "the other servers")
	first := g.machines["the first server"][0]
	allRespond := func(status int, path, credentials string) {
		t.Helper()
		g.on(first, fmt.Sprintf(`for host in tp1 tp2 tp3; do
  until [ "$(curl -s -o /dev/null -w '%%{http_code}' %s http://$host.corp:5000/v2/%s)" = %d ]; do [ $SECONDS -lt 20 ]; sleep 0.2; done
done`, credentials, path, status))
	}
	const alpine, token = "library/alpine/manifests/3", `-u "ci:$(cat ci.token)"`
	g.on(first, singleServer)

	g.followSteps(manualSection(t, "cluster.md", "Grow one server to three"))
	allRespond(http.StatusOK, alpine, "")
	allRespond(http.StatusForbidden, "library/nginx/manifests/1-alpine", "")
	allRespond(http.StatusOK, "", "-u bob:his")
	allRespond(http.StatusOK, "", token)

	change, revoke, _ := strings.Cut(manualSection(t, "cluster.md", "Change users, passwords and upstreams"), "\n### Revoke access")
	g.followSteps(change)
	allRespond(http.StatusOK, "", "-u ann:new")
	allRespond(http.StatusUnauthorized, "", "-u ann:old")
	g.on(first, "before=$(cat /etc/tidepool/users)\ntidepool passwd ann < password.txt\n[ \"$before\" = \"$(cat /etc/tidepool/users)\" ]")
	g.followSteps(revoke)
	allRespond(http.StatusUnauthorized, "", "-u bob:his")
	allRespond(http.StatusUnauthorized, "", token)

	g.hub.PutImage("acme/app", "1", origintest.Spec{})
	g.hub.Private()
	g.on(first, addHubAccount)
	g.followSteps(change)
	g.on(first, "tidepool reload")
	allRespond(http.StatusOK, "acme/app/manifests/1", "-u ann:new")
	allRespond(http.StatusUnauthorized, "acme/app/manifests/1", "")
	g.shows(`copy the file to the others`, `the others reject this user`)
}
