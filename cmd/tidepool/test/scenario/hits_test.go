package scenario

import (
	"math"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// discardedResponse is a ResponseWriter that allocates nothing itself.
type discardedResponse struct {
	header http.Header
	status int
}

func (w *discardedResponse) Header() http.Header              { return w.header }
func (w *discardedResponse) WriteHeader(status int)           { w.status = status }
func (w *discardedResponse) Write(p []byte) (int, error)      { return len(p), nil }
func (w *discardedResponse) SetWriteDeadline(time.Time) error { return nil }

func skipUnderRaceDetector(t *testing.T) {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector changes what is allocated")
	}
}

// TestHitsStayWithinTheirAllocations sends a runtime's requests through the whole handler, with the bookkeeping of all features. Each
// feature adds too little to show in a benchmark, so this is where it shows.
func TestHitsStayWithinTheirAllocations(t *testing.T) {
	testenv.Slow(t)
	skipUnderRaceDetector(t)
	for name, c := range map[string]struct {
		siteSetup
		extra float64 // to decode and hash the credentials
	}{
		"public":               {siteSetup{members: 1, access: "anonymous"}, 0},
		"shared credentials":   {siteSetup{members: 1, access: "shared"}, 0},
		"client's credentials": {siteSetup{members: 1, access: "saved"}, 5},
		"cluster":              {siteSetup{members: 3, access: "shared"}, 0},
	} {
		bubble(t, name, func(t *testing.T) {
			c.bucket = "none"
			s := startSite(t, c.siteSetup)
			origin := s.corp
			query := "?ns=corp.test"
			if c.access == "anonymous" {
				origin = s.hub
				query = "?ns=docker.io"
			}
			for seed := range uint64(2) { // the second time, the tag has an earlier image to fall back to
				img := origin.PutImage("team/app", "1", origintest.Spec{Seed: seed})
				s.settle()
				for _, hit := range []struct {
					method, path string
					limit        float64
				}{
					{http.MethodGet, "manifests/1", 10},
					{http.MethodHead, "manifests/1", 9},
					{http.MethodGet, "manifests/" + img.Top.Digest.String(), 9},
					{http.MethodGet, "blobs/" + img.Blobs[0].Digest.String(), 12},
				} {
					for _, member := range s.members {
						if got := s.allocationsPerHit(member, hit.method, "/v2/team/app/"+hit.path+query); got > hit.limit+c.extra {
							t.Errorf("%s %s: %v allocations, want at most %v", hit.method, hit.path, got, hit.limit+c.extra)
						}
					}
				}
			}
		})
	}
}

// TestHitsEndExactlyWhenTheyExpire makes its last hit so late that the cache could otherwise reuse it for the next request.
func TestHitsEndExactlyWhenTheyExpire(t *testing.T) {
	for _, access := range []string{"shared", "caller"} {
		bubble(t, access, func(t *testing.T) {
			s := startSite(t, siteSetup{members: 1, access: access, bucket: "none"})
			img := s.corp.PutImage("team/app", "1", origintest.Spec{})
			name := "1" // its TTL expires
			if access == "caller" {
				name = img.Top.Digest.String() // only the permission expires
			}
			asksUpstream := func(method string) bool {
				before := s.corp.Count()
				s.members[0].hook.Clients.Handler.ServeHTTP(httptest.NewRecorder(), s.runtimeRequest(method, "/v2/corp.test/team/app/manifests/"+name))
				return s.corp.Count() > before
			}
			asksUpstream(http.MethodGet)
			for _, method := range []string{http.MethodGet, http.MethodHead} {
				time.Sleep(siteTTL - time.Millisecond)
				if asksUpstream(method) {
					t.Errorf("%s just before the expiry reached the upstream, want a hit", method)
				}
				time.Sleep(time.Millisecond)
				if !asksUpstream(method) {
					t.Errorf("%s at the expiry was a hit, want a request to the upstream", method)
				}
			}
		})
	}
}

func (s *wholeSite) runtimeRequest(method, path string) *http.Request {
	r := httptest.NewRequestWithContext(content.WithClient(s.t.Context(), "192.0.2.1"), method, path, nil)
	r.Header.Set("User-Agent", "containerd/v2.1.0")
	if s.setup.asksCallers() {
		r.SetBasicAuth("ann", "pass of ann")
	}
	return r
}

func (s *wholeSite) allocationsPerHit(member *pool, method, path string) float64 {
	r := s.runtimeRequest(method, path)
	w := &discardedResponse{header: http.Header{}}
	hit := func() {
		clear(w.header)
		member.hook.Clients.Handler.ServeHTTP(w, r)
		if w.status != http.StatusOK {
			s.t.Fatalf("%s %s: got status %d, want 200", method, path, w.status)
		}
	}
	for range 3 { // from the upstream, to the disk, to memory
		hit()
		time.Sleep(200 * time.Millisecond)
	}
	// The count includes all goroutines, and a busy host lets the members' background work run in between. That can only add to it.
	fewest := math.Inf(1)
	for range 5 {
		synctest.Wait()
		fewest = min(fewest, testing.AllocsPerRun(100, hit))
	}
	return fewest
}
