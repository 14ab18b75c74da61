package scenario

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	distantRoundTrip = time.Second / 5
	distantCDN       = "cdn.test"

	distantAccount, distantPassword = "site", "password"

	smallSize, largeSize = 1 << 10, content.SmallBlob + 1
)

// likeNginx has the largest layer last, after some tiny ones.
var likeNginx = []int64{largeSize, largeSize, smallSize, smallSize, smallSize, smallSize, smallSize, largeSize}

// distantSite is a server or a cluster in front of a Docker Hub with a token server and a CDN. Each request takes a round trip in virtual
// time, and each new connection two more.
type distantSite struct {
	*deployed.Launcher
	members []*deployed.Instance // clients use the first
	hub     *origintest.Origin
	images  uint64
	// ranges answers the requests with a Range header in place of hub. Optional.
	ranges atomic.Pointer[http.HandlerFunc]

	dials, usedConnections, notices atomic.Int64
	rejectsNotices                  atomic.Bool // as 1.7.0 does
}

func newDistantSite(t *testing.T, members int, settings ...func(deployed.Settings)) *distantSite {
	s := &distantSite{Launcher: deployed.NewLauncher(t, deployed.NewNetwork(t)), hub: origintest.New()}
	s.Timing = deployed.RareChores
	s.FixMembership()
	s.WrapPeers = s.watchNotices
	caFile := s.startHub()
	for i := range members {
		m := s.NewInstance(i + 1)
		m.Settings.In("upstreams", "docker.io")["ca_file"] = caFile
		for _, change := range settings {
			change(m.Settings)
		}
		dial := m.Environment.Dial
		m.Environment.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if strings.HasSuffix(addr, ":443") {
				s.dials.Add(1)
				time.Sleep(2 * distantRoundTrip)
				addr = "hub.test:443"
			}
			return dial(ctx, network, addr)
		}
		s.members = append(s.members, m)
	}
	if members > 1 {
		s.Cluster(s.members...)
	}
	t.Cleanup(func() { s.Stop(s.members...) })
	s.Start(s.members...)
	s.pull(s.publish(slices.Repeat([]int64{smallSize}, 1+8*(members-1))...)) // so that each member knows the token server and the CDN
	return s
}

type connectionKey struct{}

func (s *distantSite) startHub() (caFile string) {
	s.hub.RequireToken(origintest.TokenServer{Realm: "https://auth.docker.io/token"})
	s.hub.Account(distantAccount, distantPassword)
	s.hub.RedirectBlobs("https://"+distantCDN, time.Hour)
	s.hub.When().Delay(distantRoundTrip)
	ca, err := origintest.NewCA()
	s.Must(err)
	certificate, err := ca.Issue(time.Now().Add(24*time.Hour), "registry-1.docker.io", "auth.docker.io", distantCDN)
	s.Must(err)
	listener, err := s.Network.Listen("hub.test:443")
	s.Must(err)
	server := s.hub.Server()
	var used sync.Map
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, isKnown := used.LoadOrStore(r.Context().Value(connectionKey{}), true); !isKnown {
			s.usedConnections.Add(1)
		}
		if ranges := s.ranges.Load(); ranges != nil && r.Header.Get("Range") != "" {
			(*ranges)(w, r)
			return
		}
		s.hub.ServeHTTP(w, r)
	})
	pace := server.ConnContext
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(pace(ctx, c), connectionKey{}, c)
	}
	server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{certificate}}
	go func() { _ = server.ServeTLS(listener, "", "") }() // until it is closed
	s.T.Cleanup(func() { _ = server.Close() })
	return s.SecretFile("ca.pem", string(ca.PEM()))
}

func (s *distantSite) watchNotices(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/upcoming") {
			if s.notices.Add(1); s.rejectsNotices.Load() {
				http.NotFound(w, r)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// rest waits until idle connections have closed, and resets the counts.
func (s *distantSite) rest() {
	time.Sleep(90 * time.Second)
	s.hub.Forget()
	s.dials.Store(0)
	s.usedConnections.Store(0)
}

type distantImage struct {
	*origintest.Image
	repo string
}

func (img distantImage) blobPath(blob origintest.Item) string {
	return img.repo + "/blobs/" + blob.Digest.String()
}

// publish puts an image with layers of these sizes into a new repository.
func (s *distantSite) publish(sizes ...int64) distantImage {
	s.images++
	spec := origintest.Spec{Seed: s.images, Platforms: []string{"linux/amd64"}}
	for _, size := range sizes {
		spec.Layers = append(spec.Layers, origintest.Layer{Size: size, Form: origintest.Raw})
	}
	repo := fmt.Sprint("team/app", s.images)
	return distantImage{s.hub.PutImage(repo, "1", spec), repo}
}

func (s *distantSite) get(agent, method, path string) {
	req, _ := http.NewRequestWithContext(s.T.Context(), method, s.members[0].URL()+"/v2/"+path, nil) // the URL is valid
	req.Header.Set("User-Agent", agent)
	if res := s.Send("127.0.2.1", s.members[0], req); res.Code != http.StatusOK {
		s.T.Errorf("%s %s: %d %.200s", method, path, res.Code, res.Body)
	}
}

// requestFirst makes the first of containerd's requests for the tag, the index, the manifest and the configuration.
func (s *distantSite) requestFirst(n int, img distantImage, agent string) {
	s.get(agent, http.MethodHead, img.repo+"/manifests/1")
	manifests := img.repo + "/manifests/"
	v := img.Variants[0]
	for _, path := range []string{manifests + img.Top.Digest.String(), manifests + v.Manifest.Digest.String(), img.blobPath(v.Config)}[:n-1] {
		s.get(agent, http.MethodGet, path)
	}
}

// pull pulls as containerd does, and returns after how many round trips the last layer began.
func (s *distantSite) pull(img distantImage) int {
	began := time.Now()
	s.requestFirst(4, img, agentContainerd)
	layers := img.Variants[0].Layers
	var pulling sync.WaitGroup
	turns := make(chan struct{}, 3)
	for _, layer := range layers {
		turns <- struct{}{}
		pulling.Go(func() {
			s.get(agentContainerd, http.MethodGet, img.blobPath(layer))
			<-turns
		})
	}
	pulling.Wait()
	isNoRedirect := origintest.Where(func(r *origintest.Request) bool { return r.Status != http.StatusTemporaryRedirect })
	sent := s.hub.Requests(origintest.Of(layers[len(layers)-1].Digest), isNoRedirect)
	if len(sent) == 0 {
		s.T.Fatal("the last layer was not sent")
	}
	return int(sent[0].Time.Sub(began)/distantRoundTrip) + 1
}

// layerRequests counts the requests for an image's layers that have reached the registry itself.
func (s *distantSite) layerRequests(img distantImage, matches ...origintest.Match) (n int) {
	for _, layer := range img.Variants[0].Layers {
		n += s.hub.Count(append([]origintest.Match{origintest.Blob, origintest.Ref(layer.Digest.String())}, matches...)...)
	}
	return n
}

// unusedConnections counts those that have carried no request.
func (s *distantSite) unusedConnections() int {
	return int(s.dials.Load() - s.usedConnections.Load())
}

// checkNothingExtra checks that an image has cost the requests of a direct pull, and a token for each member at most.
func (s *distantSite) checkNothingExtra(img distantImage) {
	s.T.Helper()
	repo := origintest.Repo(img.repo)
	if pulls := s.hub.Count(repo, origintest.GET, origintest.Of(img.Variants[0].Manifest.Digest)); pulls != 1 {
		s.T.Errorf("the registry has counted %d pulls", pulls)
	}
	if got, want := s.hub.Count(repo), 3+2*len(img.Blobs); got != want {
		s.T.Errorf("the repository got %d requests, want %d", got, want)
	}
	isForRepo := origintest.Where(func(r *origintest.Request) bool { return strings.Contains(r.Query, url.QueryEscape(img.repo+":")) })
	others := s.hub.Count(origintest.Ping) + s.hub.Count(origintest.Other)
	if tokens := s.hub.Count(origintest.Token, isForRepo); tokens > len(s.members) || others > 0 {
		s.T.Errorf("the hub got %d token requests and %d others", tokens, others)
	}
}
