package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A chart becomes regular only after 12 hours, so this server runs in the test's process, where its clock can be set ahead.
func TestHelmGetsItsChartFromAFullCacheInAnOutage(t *testing.T) {
	needs(t, "helm")
	testenv.Extended(t)
	t.Parallel()
	helm := func(args ...string) string {
		home := t.TempDir() // a new one each time, because Helm caches charts
		env := []string{"HOME=" + home, "DOCKER_CONFIG=" + home, "HELM_CACHE_HOME=" + home, "HELM_CONFIG_HOME=" + home, "HELM_DATA_HOME=" + home}
		return run(t, env, "helm", args...)
	}
	registry := origintest.New()
	endpoint := origintest.Serve(t, registry).URL
	chart := t.TempDir()
	mustWrite(t, filepath.Join(chart, "Chart.yaml"), "apiVersion: v2\nname: web\nversion: 1.0.0\n")
	ballast := make([]byte, 100<<10) // as large as a build
	_, _ = rand.Read(ballast)        // it never fails
	must(t, os.WriteFile(filepath.Join(chart, "ballast"), ballast, 0o600))
	packages := t.TempDir()
	helm("package", chart, "--destination", packages)
	archive, err := os.ReadFile(filepath.Join(packages, "web-1.0.0.tgz"))
	must(t, err)
	put := func(mediaType string, data []byte) content.Descriptor {
		blob := registry.PutBlob("charts/web", origintest.Bytes(data))
		return content.Descriptor{MediaType: mediaType, Digest: blob.Digest(), Size: blob.Size()}
	}
	manifest, err := json.Marshal(content.Manifest{
		SchemaVersion: 2, MediaType: content.TypeImage,
		Config: put("application/vnd.cncf.helm.config.v1+json", []byte(`{"apiVersion":"v2","name":"web","version":"1.0.0"}`)),
		Layers: []content.Descriptor{put("application/vnd.cncf.helm.chart.content.v1.tar+gzip", archive)},
	})
	must(t, err)
	registry.PutManifest("charts/web", "1.0.0", content.TypeImage, origintest.Bytes(manifest))

	var skipped atomic.Int64
	l := deployed.NewLauncher(t, nil)
	s := l.NewInstance(1)
	s.Settings["disk"] = "2MiB"
	s.Settings["memory"] = "64KiB"
	s.Settings.In("upstreams", deployed.Hub)["endpoints"] = endpoint
	s.Environment.Now = func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
	pull := func() {
		t.Helper()
		name := fmt.Sprint("oci://", s.Settings["listen"], "/charts/web")
		if out := helm("show", "chart", "--plain-http", name, "--version", "1.0.0"); !strings.Contains(out, "name: web") {
			t.Fatalf("helm shows %q, want the chart", out)
		}
	}
	awaitStatus := func(what string, regular int) {
		t.Helper()
		eventually(t, what, func() bool {
			r, _ := s.Hook.Host.Store.InUse().Report(t.Context(), 0)
			return r.InUse > 0 && r.Important == regular && len(r.ImportantAtRisk) == 0
		})
	}
	l.Start(s)
	pull()
	awaitStatus("the chart is in use", 0)
	l.Stop(s)
	skipped.Store(int64(13 * time.Hour))
	l.Start(s)
	pull()
	awaitStatus("the chart is regularly used, and safe", 1)

	// Builds that are more popular than the chart replace the disk's content twice.
	for i := 0; s.Hook.Host.Store.Stats().Evicted < 40; i++ {
		if i == 1000 {
			t.Fatalf("%d objects were evicted for %d builds, want the cache to turn over", s.Hook.Host.Store.Stats().Evicted, i)
		}
		layer := registry.PutBlob("ci/build", origintest.Synthetic(uint64(i), int64(len(ballast))))
		for range 4 {
			if path := "/v2/ci/build/blobs/" + layer.Digest().String(); !answers(s.URL() + path) {
				t.Fatalf("%s is not served, want the build to pass through the cache", path)
			}
		}
	}
	awaitStatus("the chart is still safe", 1)
	registry.When().Status(http.StatusServiceUnavailable)
	pull()
}
