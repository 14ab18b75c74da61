//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

// Package alarmsim checks in virtual time that a deployed site reports its problems, and only those.
package alarmsim

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

type site struct {
	*deployed.Site
	turn int
}

func newSite(t *testing.T, members int) *site {
	l := deployed.NewLauncher(t, deployed.NewNetwork(t))
	l.Timing = deployed.RareChores
	l.FixMembership()
	return &site{Site: deployed.NewSite(l, members)}
}

func (s *site) running() []*deployed.Instance {
	return slices.DeleteFunc(slices.Clone(s.Members), func(m *deployed.Instance) bool { return m.Server == nil })
}

// send makes a request below /v2/ at the next member, as the developer.
func (s *site) send(ctx context.Context, method, path, mediaType string, body []byte) *httptest.ResponseRecorder {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+deployed.Name+"/v2/"+path, bytes.NewReader(body))
	s.Must(err)
	req.SetBasicAuth(deployed.Developer, s.Secrets[deployed.Developer])
	req.Header.Set("User-Agent", "containerd/v2.1.0")
	req.Header.Set("Content-Type", mediaType)
	s.turn++
	running := s.running()
	return s.Send("10.0.0.1", running[s.turn%len(running)], req)
}

// pull pulls an image of one platform, and returns the status of the last request.
func (s *site) pull(ctx context.Context, image string) int {
	name, tag, _ := strings.Cut(image, ":")
	res := s.send(ctx, http.MethodGet, name+"/manifests/"+tag, "", nil)
	if res.Code != http.StatusOK {
		return res.Code
	}
	manifest, err := content.ReadManifest(res.Body.Bytes())
	s.Must(err)
	for _, blob := range append(manifest.Layers, manifest.Config) {
		if res := s.send(ctx, http.MethodGet, name+"/blobs/"+blob.Digest.String(), "", nil); res.Code != http.StatusOK {
			return res.Code
		}
	}
	return http.StatusOK
}

func (s *site) wantPull(image string, want int) {
	s.T.Helper()
	if got := s.pull(s.T.Context(), image); got != want {
		s.T.Fatalf("pull %s: got %d, want %d", image, got, want)
	}
}

func (s *site) push(image string, seed uint64) *origintest.Image {
	s.T.Helper()
	name, tag, _ := strings.Cut(image, ":")
	img := origintest.Build(origintest.Spec{Seed: seed})
	create := func(method, path string, item origintest.Item) {
		if res := s.send(s.T.Context(), method, name+path, item.MediaType, item.Content.Bytes()); res.Code != http.StatusCreated {
			s.T.Fatalf("%s %s%s: got %d %s, want 201", method, name, path, res.Code, res.Body)
		}
	}
	for _, blob := range img.Blobs {
		create(http.MethodPost, "/blobs/uploads/?digest="+blob.Digest.String(), blob)
	}
	create(http.MethodPut, "/manifests/"+tag, img.Top)
	return img
}

func (s *site) status(m *deployed.Instance) (status health.Status) {
	_, err := s.Admin(m).Call(s.T.Context(), http.MethodGet, "/api/v1/status", nil, &status)
	s.Must(err)
	return status
}

// wantProblems checks the kinds of all problems that the first member reports, and returns these as text.
func (s *site) wantProblems(when string, want ...health.Kind) string {
	s.T.Helper()
	got := slices.DeleteFunc(s.status(s.Members[0]).Problems, func(p health.Problem) bool { return health.Kind(p.Kind) == health.RetentionPaused })
	if !slices.EqualFunc(got, want, func(p health.Problem, k health.Kind) bool { return health.Kind(p.Kind) == k }) {
		s.T.Fatalf("%s: got %+v, want %v", when, got, want)
	}
	return fmt.Sprint(got)
}
