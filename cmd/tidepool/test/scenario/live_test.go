package scenario

import (
	"context"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestReload checks that a new configuration is in force as a whole, that a download under way is finished with the old one,
// and that a faulty configuration changes nothing.
func TestReload(t *testing.T) {
	t.Parallel()
	bubble(t, "reload", func(t *testing.T) {
		old, next := origintest.New(), origintest.New()
		large := old.PutBlob(repo, origintest.Synthetic(1, 3<<20))
		old.PutImage(repo, "latest", origintest.Spec{Seed: 1})
		img := next.PutImage(repo, "new", origintest.Spec{Seed: 2})
		n := new(origintest.Net)
		origintest.ServeIn(t, n, "next.test:80", next)
		w := inBubble(t, old, plan{net: n, file: "x-a: {}\n"})
		old.Pace(256 << 10) // twelve seconds
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		res, err := w.ask(ctx, http.MethodGet, blobPath(large.Digest()))
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()

		users := filepath.Join(t.TempDir(), "users")
		w.plan.registries = map[string]string{"docker.io": "http://next.test"}
		w.plan.file = "disk: 3GiB\nmemory: 32MiB\naccess:\n  htpasswd: " + users + "\n  rules: [{who: anyone, may: pull, on: docker.io/" + repo + "}]\n"
		if _, err := w.Reload(w.configuration()); err == nil || !strings.Contains(err.Error(), "users") {
			t.Errorf("a configuration whose file is missing: %v", err)
		}
		health, numbers := w.admin("/healthz?verbose"), w.admin("/metrics")
		health.is(t, http.StatusOK) // it serves, but would not start again
		if !strings.Contains(string(health.body), "[~] configuration: the changed configuration was rejected") || !strings.Contains(string(numbers.body), "tidepool_config_refused 1") {
			t.Errorf("that a configuration was refused is not reported: %s", health.body)
		}
		w.get(manifestPath("latest")).is(t, http.StatusOK) // from the old registry
		w.get("/v2/ghcr.io/other/app/manifests/1").is(t, http.StatusBadGateway)

		if err := os.WriteFile(users, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		waiting, err := w.Reload(w.configuration())
		if err != nil || !slices.Equal(waiting, []string{"memory"}) {
			t.Errorf("%v; at the next start: %v", err, waiting)
		}
		if health := w.admin("/healthz?verbose"); strings.Contains(string(health.body), "rejected") {
			t.Errorf("%s", health.body)
		}
		w.pulls("new", img)
		w.get("/v2/ghcr.io/other/app/manifests/1").is(t, http.StatusUnauthorized)
		body, err := io.ReadAll(res.Body)
		if err != nil || int64(len(body)) != large.Size() {
			t.Errorf("the download that began before ended after %d of %d bytes: %v", len(body), large.Size(), err)
		}
		for range 3 { // rules and their goroutines end with their configuration
			if _, err := w.Reload(w.configuration()); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(3 * time.Minute)
		w.get(manifestPath("new")).is(t, http.StatusOK)
	})
}

// TestCountersAfterReload checks that no counter begins again with another configuration: to Prometheus that is a restart.
func TestCountersAfterReload(t *testing.T) {
	t.Parallel()
	bubble(t, "reload", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "latest", origintest.Spec{})
		w := inBubble(t, o, plan{file: "any_upstream: true\n"})
		w.pulls("latest", img)
		w.get("/v2/other.test/app/manifests/1")
		w.sendTo("http://"+w.AdminAddr.String(), "POST", "/api/v1/warm", []byte(`{"images":["`+repo+`:latest"]}`), "Content-Type", "application/json").is(t, http.StatusOK)
		counters := func() map[string]string {
			all := map[string]string{}
			for _, m := range regexp.MustCompile(`(?m)^(tidepool_(?:upstream|warm)_\w+_total\{.*\}) (.*)$`).FindAllStringSubmatch(string(w.admin("/metrics").body), -1) {
				all[m[1]] = m[2]
			}
			return all
		}
		before := counters()
		if before[`tidepool_upstream_requests_total{upstream="docker.io"}`] == "0" || before[`tidepool_upstream_failures_total{upstream="other"}`] == "0" ||
			before[`tidepool_warm_images_total{outcome="unchanged"}`] != "1" {
			t.Errorf("nothing is counted: %v", before)
		}
		if _, err := w.Reload(w.configuration()); err != nil {
			t.Fatal(err)
		}
		if after := counters(); !maps.Equal(before, after) {
			t.Errorf("%v became %v", before, after)
		}
	})
}

// TestReloadOpensNothing checks that a configuration that was cut off is not applied, wherever it ends, and that health says so.
func TestReloadOpensNothing(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o, users := origintest.New(), filepath.Join(t.TempDir(), "users")
		o.PutImage(repo, "1", origintest.Spec{})
		if err := os.WriteFile(users, []byte("# nobody so far\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		parts := []string{"upstreams: {apps.corp: {type: hosted}}\n", "push: {rules: [{on: 'apps.corp/**', immutable: true}]}\n",
			"admit: {rules: [{on: 'quay.io/**', age: 3d}]}\n",
			"access:\n  htpasswd: " + users + "\n", "  rules: [{who: 'user:ann', may: [pull, admin]}]\n"}
		w := inBubble(t, o, plan{file: strings.Join(parts, "")})
		for i, lost := range []string{"push.rules", "admit.rules", "access.htpasswd", "access.rules"} {
			w.plan.file = strings.Join(parts[:i+1], "")
			if _, err := w.Reload(w.configuration()); err == nil || !strings.Contains(err.Error(), lost+": restore") {
				t.Errorf("without %s: %v", lost, err)
			}
			w.get(manifestPath("1")).is(t, http.StatusUnauthorized)
			w.admin("/api/v1/status").is(t, http.StatusUnauthorized)
			if health := w.admin("/healthz?verbose"); !strings.Contains(string(health.body), "[~] configuration") {
				t.Errorf("%s", health.body)
			}
		}
		w.plan.file = strings.Join(parts[:4], "") + "  rules: [{who: anyone, may: [pull]}]\n"
		if _, err := w.Reload(w.configuration()); err != nil {
			t.Error(err)
		}
		w.get(manifestPath("1")).is(t, http.StatusOK)
	})
}
