package e2e

import (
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
	g.machine("10.1.0.11", "each server", "one server")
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
