package command

import (
	"bytes"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// operatedSite is the deployed fixture with an operator and a developer. Each command and each pull goes to the next member.
type operatedSite struct {
	*deployed.Site
	turn       int
	transports map[*deployed.Instance]*http.Transport
}

func newOperatedSite(t *testing.T, members int) *operatedSite {
	s := configureOperatedSite(t, members)
	s.start()
	return s
}

func configureOperatedSite(t *testing.T, members int) *operatedSite {
	return &operatedSite{Site: deployed.NewSite(deployed.NewLauncher(t, nil), members), transports: map[*deployed.Instance]*http.Transport{}}
}

func (s *operatedSite) start() {
	t := s.T
	s.Start(s.Members...)
	if members := len(s.Members); members > 1 { // A member is ready before it knows all others, and until then the owners of tags change.
		for _, m := range s.Members {
			eventually(t, "all members in the ring", func() bool { return strings.Count(succeeds(t, "ring", "--config", m.File), "ready") == members })
		}
	}
}

func (s *operatedSite) nextMember() *deployed.Instance {
	s.turn++
	return s.Members[s.turn%len(s.Members)]
}

// run runs a command on a member's host, with its configuration file and the operator's token.
func (s *operatedSite) run(line ...string) (code int, out, said string) {
	line = append(line, "--config", s.nextMember().File)
	if cmd, _, _ := rootCmd().Find(line); cmd.Flag("token-file") != nil {
		line = append(line, "--token-file", filepath.Join(s.Dir, deployed.Operator))
	}
	return typed(s.T, line...)
}

// send makes a request below /v2/ as the developer.
func (s *operatedSite) send(m *deployed.Instance, method, path, mediaType string, body []byte) (*http.Response, []byte) {
	s.T.Helper()
	if s.transports[m] == nil {
		s.transports[m] = s.Transport("127.0.0.1", m)
	}
	req, err := http.NewRequestWithContext(s.T.Context(), method, "https://"+deployed.Name+"/v2/"+path, bytes.NewReader(body))
	s.Must(err)
	req.SetBasicAuth(deployed.Developer, s.Secrets[deployed.Developer])
	req.Header.Set("User-Agent", "containerd/v2.1.0")
	req.Header.Set("Content-Type", mediaType)
	res, err := s.transports[m].RoundTrip(req)
	s.Must(err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	s.Must(err)
	return res, text
}

// pull pulls NAME:TAG as containerd on linux/amd64 does, and returns its digest, or "" if the pull fails.
func (s *operatedSite) pull(m *deployed.Instance, image string) (digest string) {
	s.T.Helper()
	name, tag, _ := strings.Cut(image, ":")
	res, _ := s.send(m, http.MethodHead, name+"/manifests/"+tag, "", nil)
	digest = res.Header.Get("Docker-Content-Digest")
	if res.StatusCode != http.StatusOK {
		return ""
	}
	var manifest content.Manifest
	for next := digest; ; next = manifest.Manifests[0].Digest.String() { // The tests list linux/amd64 first.
		res, body := s.send(m, http.MethodGet, name+"/manifests/"+next, "", nil)
		if res.StatusCode != http.StatusOK {
			return ""
		}
		var err error
		manifest, err = content.ReadManifest(body)
		s.Must(err)
		if len(manifest.Manifests) == 0 {
			break
		}
	}
	for _, blob := range append(manifest.Layers, manifest.Config) {
		if res, _ := s.send(m, http.MethodGet, name+"/blobs/"+blob.Digest.String(), "", nil); res.StatusCode != http.StatusOK {
			return ""
		}
	}
	return digest
}

// push pushes an image of one platform as NAME:TAG.
func (s *operatedSite) push(image string, seed uint64, layers ...origintest.Layer) *origintest.Image {
	s.T.Helper()
	name, tag, _ := strings.Cut(image, ":")
	img := origintest.Build(origintest.Spec{Seed: seed, Layers: layers})
	m := s.nextMember()
	create := func(method, path string, item origintest.Item) {
		if res, body := s.send(m, method, name+path, item.MediaType, item.Content.Bytes()); res.StatusCode != http.StatusCreated {
			s.T.Fatalf("%s %s%s: got %s %s, want 201", method, name, path, res.Status, body)
		}
	}
	for _, blob := range img.Blobs {
		create(http.MethodPost, "/blobs/uploads/?digest="+blob.Digest.String(), blob)
	}
	create(http.MethodPut, "/manifests/"+tag, img.Top)
	return img
}

// publish puts an image of two platforms on Docker Hub as REPOSITORY:1.
func (s *operatedSite) publish(repo string, seed uint64) *origintest.Image {
	return s.Hub.PutImage(repo, "1", origintest.Spec{Seed: seed, Platforms: []string{"linux/amd64", "linux/arm64"}})
}

// spentPulls returns how much of its rate limit the site has used, as Docker Hub counts it.
func (s *operatedSite) spentPulls() int {
	return deployed.HubPulls - s.Hub.Spend(deployed.HubAccount, 0)
}
