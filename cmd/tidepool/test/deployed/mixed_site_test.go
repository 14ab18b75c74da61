package deployed

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	hubHost = "registry-1.docker.io" // only in the network in memory
	// accessFor is the default, and digestWindow how long a check covers requests by digest.
	accessFor, digestWindow = 5 * time.Minute, 10 * time.Second
)

// mixedSite is a Site that has nothing but a Docker Hub account, TLS and users.
type mixedSite struct {
	*Site
	repos     []*mixedRepository
	published int
	clients   map[*server.Server]*http.Transport // Handshakes would take most of the CPU time.
	endOutage func()                             // nil: the registry works
	// sparesAccount says that the outage concerns only anonymous requests.
	sparesAccount bool
}

type mixedRepository struct {
	name      string
	isPrivate bool
	turns     bool
	changed   time.Time
	images    []*mixedImage
	pushed    []*mixedImage // to the site, under this name
}

type mixedImage struct {
	*origintest.Image
	tag       string
	isCurrent bool // its tag has not moved
	wasPublic bool
	isCached  bool // and known to be public, if it is
	isDeleted bool // upstream
}

func newMixedSite(t *testing.T, members int, configure func(*Instance)) *mixedSite {
	launcher := NewLauncher(t, NewNetwork(t))
	launcher.Timing = RareChores
	s := &mixedSite{Site: NewSite(launcher, members), clients: map[*server.Server]*http.Transport{}}
	listener, err := s.Network.Listen(hubHost + ":80")
	s.Must(err)
	hub := s.Hub.Server()
	go func() { _ = hub.Serve(listener) }() // until it is closed
	t.Cleanup(func() { _ = hub.Close() })
	for _, m := range s.Members {
		TurnOffPushes(m)
		hub := s.registrySettings(Hub)
		hub["endpoints"], hub["push"] = "http://"+hubHost, false
		m.Settings["upstreams"] = Settings{Hub: hub}
		delete(m.Settings.In("access"), "rules")
		delete(m.Settings.In("access"), "pull_private")
		configure(m)
	}
	s.Hub.RateLimit(1_000_000, time.Hour, "192.0.2.1")
	for i, name := range []string{"open/app", "closed/app", "turns/first", "turns/second"} {
		r := &mixedRepository{name: name, turns: i >= 2}
		s.repos = append(s.repos, r)
		s.setPrivate(r, i%2 == 1)
		s.publish(r, false)
	}
	s.Start(s.Members...)
	t.Cleanup(func() { s.Stop(s.Members...) })
	return s
}

func (s *mixedSite) setPrivate(r *mixedRepository, isPrivate bool) {
	r.isPrivate, r.changed = isPrivate, time.Now()
	if isPrivate {
		s.Hub.Private(r.name)
		return
	}
	s.Hub.Public(r.name)
	for _, image := range r.images {
		image.wasPublic = image.wasPublic || !image.isDeleted
	}
}

// publish adds an image whose first layer all others have too.
func (s *mixedSite) publish(r *mixedRepository, movesTag bool) *mixedImage {
	s.published++
	image := &mixedImage{tag: fmt.Sprintf("release-%d.", s.published), isCurrent: true, wasPublic: !r.isPrivate}
	if last := len(r.images) - 1; movesTag && r.images[last].isCurrent && !r.images[last].isDeleted {
		image.tag, r.images[last].isCurrent = r.images[last].tag, false
	}
	image.Image = origintest.ImageOf([]byte("the base layer"), fmt.Append(nil, "the layer of image ", s.published))
	s.Hub.Put(r.name, image.tag, image.Image)
	r.images = append(r.images, image)
	return image
}

// pause stops all members for some time, which is much cheaper to simulate than their gossip.
func (s *mixedSite) pause(d time.Duration) {
	s.Stop(s.Members...)
	time.Sleep(d)
	s.Start(s.Members...)
}

type fetching int

const (
	byPull fetching = iota
	byPin
	byWarm
)

// fetch has a user pull, warm or pin an image.
func (s *mixedSite) fetch(m *Instance, r *mixedRepository, image *mixedImage, how fetching) {
	s.T.Logf("a user fetches %s:%s", r.name, image.tag)
	if how == byPull {
		for _, path := range image.paths(r.name) {
			if status, body := s.send(m, Developer, "GET", path, ""); status != http.StatusOK {
				s.T.Errorf("a user gets %d %.200s for %s", status, body, path)
			}
		}
	} else {
		order := fmt.Sprintf(`{"images": ["%s/%s:%s"], "pin": %t}`, Hub, r.name, image.tag, how == byPin)
		status, body := s.send(m, Developer, "POST", m.AdminURL()+"/api/v1/warm", order)
		if status != http.StatusOK || bytes.Contains(body, []byte(`"error"`)) {
			s.T.Errorf("warm: %d %s", status, body)
		}
	}
	time.Sleep(2 * time.Second)
	image.isCached = image.isCached || s.endOutage == nil
}

// paths returns the requests of Docker's pull from a mirror. The last one is for a layer that only this image has.
func (image *mixedImage) paths(repo string) []string {
	base := "/v2/" + repo
	paths := []string{base + "/manifests/" + image.tag, base + "/manifests/" + image.Top.Digest.String()}
	for _, layer := range image.Variants[0].Layers {
		paths = append(paths, base+"/blobs/"+layer.Digest.String())
	}
	return paths
}

func (image *mixedImage) ownLayer() origintest.Item {
	layers := image.Variants[0].Layers
	return layers[len(layers)-1]
}

// send makes a request as a user, or with "" as Docker does after it has been given an anonymous session.
func (s *mixedSite) send(m *Instance, user, method, url, body string) (status int, text []byte) {
	if s.clients[m.Server] == nil {
		s.clients[m.Server] = s.Transport("192.0.2.7", m)
	}
	transport := s.clients[m.Server]
	if strings.HasPrefix(url, "/") {
		url = "https://" + Name + url
	} else {
		transport = &http.Transport{DialContext: s.DialFrom("127.0.0.1"), DisableKeepAlives: true}
	}
	req, err := http.NewRequestWithContext(s.T.Context(), method, url, strings.NewReader(body))
	s.Must(err)
	req.SetBasicAuth(user, s.Secrets[user])
	req.Header.Set("User-Agent", "docker/29.0.0")
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPut {
		req.Header.Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
	}
	res, err := transport.RoundTrip(req)
	s.Must(err)
	defer res.Body.Close()
	text, _ = io.ReadAll(res.Body) // a response that breaks off may still have leaked something
	return res.StatusCode, fmt.Append(text, res.Header)
}

// problems returns the kinds of problems in the status.
func (s *mixedSite) problems() (kinds []string) {
	synctest.Wait()
	var status struct{ Problems []struct{ Kind string } }
	_, body := s.send(s.Members[0], Developer, "GET", s.Members[0].AdminURL()+"/api/v1/status", "")
	s.Must(json.NewDecoder(bytes.NewReader(body)).Decode(&status))
	for _, p := range status.Problems {
		kinds = append(kinds, p.Kind)
	}
	return kinds
}

// deleteUpstream removes an image's manifest, its tag and its own layer from the registry.
func (s *mixedSite) deleteUpstream(r *mixedRepository, image *mixedImage) {
	s.T.Logf("%s:%s is deleted upstream", r.name, image.tag)
	s.Hub.Delete(r.name, image.Top.Digest)
	s.Hub.Delete(r.name, image.ownLayer().Digest)
	image.isDeleted = true
}

// push has a user push an image under a new tag, or by its digest if it refers to another. It skips the blobs that a HEAD request finds.
func (s *mixedSite) push(m *Instance, r *mixedRepository, built *origintest.Image, hasTag bool) *mixedImage {
	s.published++
	image := &mixedImage{Image: built, tag: fmt.Sprintf("pushed-%d.", s.published)}
	if !hasTag {
		image.tag = built.Top.Digest.String()
	}
	s.T.Logf("a user pushes %s:%s through %s", r.name, image.tag, m.Host)
	r.pushed = append(r.pushed, image)
	base := "/v2/" + Hub + "/" + r.name
	for _, blob := range built.Blobs {
		if status, _ := s.send(m, Developer, "HEAD", base+"/blobs/"+blob.Digest.String(), ""); status != http.StatusOK {
			s.send(m, Developer, "POST", base+"/blobs/uploads/?digest="+blob.Digest.String(), string(blob.Content.Bytes()))
		}
	}
	if status, body := s.send(m, Developer, "PUT", base+"/manifests/"+image.tag, string(built.Top.Content.Bytes())); status != http.StatusCreated {
		s.T.Errorf("the push got %d %.300s", status, body)
	}
	return image
}

// newSecret returns an image that has the base layer, and that the registry does not have.
func (s *mixedSite) newSecret() *origintest.Image {
	return origintest.ImageOf([]byte("the base layer"), fmt.Append(nil, "the layer of secret ", s.published))
}

// configure changes the settings of all members. They apply at the next start.
func (s *mixedSite) configure(change func(*Instance)) {
	for _, m := range s.Members {
		change(m)
	}
}

func acceptPushes(m *Instance) { m.Settings.In("upstreams", Hub)["push"] = true }

// withBucket returns the configuration of members that keep their cached content in one bucket too.
func withBucket(b *MemoryBucket) func(*Instance) {
	return func(m *Instance) {
		m.Settings["bucket"] = Settings{
			"url": "s3://images", "endpoint": "http://s3.test", "region": "here", "cached": true,
			"access_key": "key", "secret_key_file": m.Settings.In("access")["htpasswd"], // any file will do
		}
		m.Features = []feature.New{b.Feature}
	}
}

// replaceDisks restarts all members with empty data directories.
func (s *mixedSite) replaceDisks() {
	time.Sleep(time.Minute) // for the uploads to the bucket
	s.Stop(s.Members...)
	s.configure(func(m *Instance) { m.Settings["data"] = s.T.TempDir() })
	s.Start(s.Members...)
}

func (s *mixedSite) logRequests() {
	for _, r := range s.Hub.Requests() {
		s.T.Logf("%s %s %s %s: %d, anonymous: %t", r.Method, r.Kind, r.Repo, r.Ref, r.Status, origintest.Anonymous(&r))
	}
}
