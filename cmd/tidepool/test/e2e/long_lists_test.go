package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestMillionTags has skopeo inspect an image, which lists its repository's tags, and logs what that costs.
func TestMillionTags(t *testing.T) {
	testenv.NeedsLong(t)
	needs(t, "skopeo")
	for _, c := range []struct{ tags, pageSize int }{{100_000, 100}, {120_000, 100}, {1_000_000, 1000}, {1_000_000, 1_000_000}} {
		t.Run(fmt.Sprintf("%d in pages of %d", c.tags, c.pageSize), func(t *testing.T) {
			o := origintest.New()
			o.PutImage("library/app", "1", origintest.Spec{})
			var requests atomic.Int32
			registry := httptest.NewServer(withTags(o.Server().Handler, c.tags, c.pageSize, &requests))
			defer registry.Close()
			pool := serve(t, "--upstream", "docker.io="+registry.URL)
			for _, attempt := range []string{"first", "second"} {
				requests.Store(0)
				began := time.Now()
				var image struct{ RepoTags []string }
				must(t, json.Unmarshal([]byte(run(t, nil, "skopeo", "inspect", "--tls-verify=false", "docker://"+pool.addr+"/library/app:1")), &image))
				if len(image.RepoTags) != c.tags {
					t.Errorf("skopeo lists %d tags, want %d", len(image.RepoTags), c.tags)
				}
				t.Logf("%s time: %v, %d upstream requests", attempt, time.Since(began).Round(100*time.Millisecond), requests.Load())
			}
			status := read(t, fmt.Sprintf("/proc/%d/status", pool.Process.Process.Pid))
			kiB, err := strconv.Atoi(regexp.MustCompile(`VmHWM:\s+(\d+)`).FindStringSubmatch(status)[1])
			must(t, err)
			t.Logf("peak resident memory: %d MiB", kiB>>10)
			if kiB>>10 > 256 {
				t.Error("want at most 256 MiB")
			}
		})
	}
}

// withTags lists so many tags of 40 characters, like those named after commits, and leaves other requests to next.
func withTags(next http.Handler, tags, pageSize int, requests *atomic.Int32) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/tags/list") {
			next.ServeHTTP(w, r)
			return
		}
		requests.Add(1)
		last, _ := strconv.Atoi(r.URL.Query().Get("last"))
		end := min(last+pageSize, tags)
		if end < tags {
			w.Header().Set("Link", fmt.Sprintf(`<?last=%040d>; rel="next"`, end))
		}
		body := []byte(`{"tags":[`)
		for i := last + 1; i <= end; i++ {
			body = fmt.Appendf(body, `"%040d",`, i)
		}
		_, _ = w.Write(append(body[:len(body)-1], "]}"...))
	})
}
