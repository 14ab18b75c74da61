package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

func TestGuideCompany(t *testing.T) {
	testenv.Extended(t)
	g := newGuide(t, "rate-limits.md", "10.1.0.2 tidepool.corp\n", "podman")
	if g == nil {
		return
	}
	g.hub.Account("acme", "dckr_pat_YOUR_TOKEN")
	g.hub.RateLimit(200, 6*time.Hour, "acme")
	g.machine("10.1.0.2", "the server", prometheusHost)
	g.machine("10.1.1.5", "each client")
	g.machine("10.1.2.5", "each client")
	g.follow()
	g.on(g.machines["the server"][0], `sed -i 's/pull_limit <= 0.1/pull_limit < 1/' /etc/prometheus/tidepool.yaml # so that one pull is enough
systemctl restart prometheus
until promtool query instant http://localhost:9090 'ALERTS{alertstate="firing"}' | grep TidepoolPullLimitNear; do sleep 1; done`)
	g.shows(`^office +.* 0 +[12] +0.00 +[\d.]+ KiB +[\d.]+ KiB$`, `^ci +.* [12] +0 +0.00 +[\d.]+ KiB +0 B$`, `19\d of 200`,
		`alertname="TidepoolPullLimitNear", alertstate="firing"`)
	g.fetchedOnce("library/alpine")
}

func TestGuideSite(t *testing.T) {
	testenv.NeedsLong(t)
	g := newGuide(t, "air-gap.md", "", "podman")
	if g == nil {
		return
	}
	g.machine("10.1.0.2", "the connected host")
	g.machine("10.9.0.2", "the server", prometheusHost)
	g.machine("10.9.0.3", "each client")
	g.follow()
	g.shows(`Clients pull from 10.9.0.2:5000`, `alertname="TidepoolDown", alertstate="firing"`)
	g.fetchedOnce("library/alpine")
}

func TestGuideDataCentre(t *testing.T) {
	testenv.NeedsLong(t)
	g := newGuide(t, "cluster.md", "10.1.0.11 tp1.corp tidepool.corp\n10.1.0.12 tp2.corp tidepool.corp\n10.1.0.13 tp3.corp tidepool.corp\n",
		"containerd", "ctr")
	if g == nil {
		return
	}
	g.machine("10.1.0.2", "the monitoring host", prometheusHost)
	g.machine("10.1.0.11", "each server", "one server", "the server")
	g.machine("10.1.0.12", "each server")
	g.machine("10.1.0.13", "each server")
	g.machine("10.1.1.5", "each node")
	g.machine("10.1.2.5", "each node")
	for _, node := range g.machines["each node"] {
		g.on(node, `mkdir /etc/containerd
printf 'version = 2\n[plugins."io.containerd.grpc.v1.cri".registry]\nconfig_path = "/etc/containerd/certs.d"\n' >/etc/containerd/config.toml
systemctl start containerd`)
	}
	g.follow()
	g.shows(`^hall-a `, `^hall-b +.* [12] +0 +0.00 +[\d.]+ KiB +0 B$`, `alertname="TidepoolDown", alertstate="firing", instance="tp1.corp:5002"`)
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
echo dckr_pat_YOUR_TOKEN > hub-token.txt
systemctl restart tidepool
curl -fsS http://tp1.corp:5000/v2/library/nginx/manifests/1-alpine >/dev/null
tidepool recall nginx:1-alpine --because CVE-1 --yes`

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

	steps := strings.Split(manualSection(t, "cluster.md", "Change users, passwords and upstreams"), "\n### ")
	if len(steps) != 4 {
		t.Fatalf("the section has %d steps, want a check here for each", len(steps)-1)
	}
	g.followSteps(steps[1])
	allRespond(http.StatusOK, "", "-u ann:new")
	allRespond(http.StatusUnauthorized, "", "-u ann:old")
	g.on(first, "before=$(cat /etc/tidepool/users)\ntidepool passwd ann < password.txt\n[ \"$before\" = \"$(cat /etc/tidepool/users)\" ]")
	g.followSteps(steps[2])
	allRespond(http.StatusUnauthorized, "", "-u bob:his")
	allRespond(http.StatusUnauthorized, "", token)
	g.followSteps(steps[3])
	allRespond(http.StatusUnauthorized, alpine, "")
	allRespond(http.StatusOK, alpine, "-u ann:new")
	g.shows(`copy the file to the others`, `the others reject the same entry`)
}
