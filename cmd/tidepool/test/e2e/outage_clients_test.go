package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestRuntimesPullDuringOutage has real runtimes pull a tag that a poller has seen move, while the registry refuses everything. They have
// to get the image that ran before, although a poller keeps seeing the new one.
func TestRuntimesPullDuringOutage(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for name, start := range map[string]func(*testing.T, string) client{"containerd": startContainerd, "podman": newPodman} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			real := open(t, t.TempDir(), false)
			var isDown atomic.Bool
			forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: real.addr})
			front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if isDown.Load() {
					w.Header().Set("Content-Type", "application/json")
					w.WriteHeader(http.StatusUnauthorized)
					_, _ = io.WriteString(w, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`)
					return
				}
				forward.ServeHTTP(w, r)
			}))
			defer front.Close()
			conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "tags: [{match: '**', fresh: never}]\n")
			pool := serve(t, "--config", conf, "--upstream", "docker.io="+front.URL)
			runtime, k := start(t, pool.addr), &kitchen{t: t, repo: "library/app", seed: 1}
			publish := func() *image {
				mine := k.oci(own(), types.OCILayer, 2, 1<<10)
				img := k.tag("docker.io", "1", k.index(types.OCIImageIndex, mine, k.oci(other(), types.OCILayer, 1, 1<<10)), mine)
				push(t, real.addr, img)
				return img
			}
			poll := func(want *image) {
				t.Helper()
				res, err := http.Head("http://" + pool.addr + "/v2/library/app/manifests/1")
				must(t, err)
				must(t, res.Body.Close())
				if got := res.Header.Get("Docker-Content-Digest"); got != want.digest {
					t.Fatalf("a poller gets %s %q, want %s", res.Status, got, want.digest)
				}
			}
			running := publish()
			runtime.pull(t, running)
			runtime.forget(t, running)
			moved := publish()
			poll(moved)
			isDown.Store(true)
			runtime.pull(t, running)
			poll(moved)
		})
	}
}
