package outagesim

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// artifact is a tag with several files, of which its clients take only the first.
type artifact struct {
	repo, agent string
	configType  string
	files       int
	fileSize    int
	readsConfig bool

	versions []content.Manifest
	digests  []content.Digest // of the versions
	isAhead  bool             // the tag has moved since the last pull
}

func (a *artifact) String() string { return registry + "/" + a.repo + ":1" }

// artifacts are what the fleet pulls besides images. They have their own random numbers, so a seed's images have the same history without them.
type artifacts struct {
	*checker
	random    *rand.Rand
	all       []*artifact
	database  *artifact
	replaced  time.Time // when the database last was
	requested map[string]bool
	clients   int
}

// newArtifacts publishes the artifacts, and pulls each over a single connection.
func newArtifacts(c *checker, seed int) *artifacts {
	const chartConfig, emptyConfig = "application/vnd.cncf.helm.config.v1+json", "application/vnd.oci.empty.v1+json"
	s := &artifacts{checker: c, random: rand.New(rand.NewPCG(uint64(seed), 1)), replaced: time.Now(), requested: map[string]bool{}}
	s.database = &artifact{repo: "tools/db", agent: "oras/1.3.0", configType: emptyConfig, files: 1, fileSize: 2 * layerSize}
	s.all = []*artifact{
		{repo: "charts/web", agent: "Helm/4.2.0", configType: chartConfig, files: 2, fileSize: 1 << 9, readsConfig: true}, // with its provenance
		{repo: "charts/api", agent: "Helm/4.2.0", configType: chartConfig, files: 1, fileSize: 1 << 9, readsConfig: true},
		{repo: "tools/cli", agent: "oras/1.3.0", configType: emptyConfig, files: 4, fileSize: layerSize},
		s.database,
	}
	if c.site.setup.credentials {
		c.origin.Private(s.all[0].repo)
	}
	for _, a := range s.all {
		s.publish(a)
		s.mustPull(a, true)
	}
	return s
}

func (s *artifacts) publish(a *artifact) {
	blob := func(mediaType, name string, size int) content.Descriptor {
		c := s.origin.PutBlob(a.repo, origintest.Bytes(fmt.Appendf(nil, "%-*s", size, fmt.Sprint(name, " of ", a.repo, len(a.versions)))))
		return content.Descriptor{MediaType: mediaType, Digest: c.Digest(), Size: c.Size()}
	}
	m := content.Manifest{SchemaVersion: 2, MediaType: content.TypeImage, Config: blob(a.configType, "config", 0)}
	for i := range a.files {
		m.Layers = append(m.Layers, blob("application/vnd.example.file", fmt.Sprint("file ", i), a.fileSize))
	}
	text, _ := json.Marshal(m) // it has only texts and numbers
	a.versions = append(a.versions, m)
	a.digests = append(a.digests, s.origin.PutManifest(a.repo, "1", content.TypeImage, origintest.Bytes(text)).Digest())
	a.isAhead = true
}

// pull makes the requests of a new client. Unless it keeps its connection, each of them may reach another member.
func (s *artifacts) pull(a *artifact, keepsConnection bool) error {
	s.clients++
	address := fmt.Sprintf("10.4.%d.%d", s.clients/250, s.clients%250+1)
	member := s.anyMember()
	res := member.request(address, a.agent, http.MethodHead, "/v2/"+a.repo+"/manifests/1")
	i := slices.IndexFunc(a.digests, func(d content.Digest) bool { return d.String() == res.Header().Get("Docker-Content-Digest") })
	if res.Code != http.StatusOK || i < 0 {
		return fmt.Errorf("the tag: %d", res.Code)
	}
	parts := []content.Digest{a.digests[i], a.versions[i].Layers[0].Digest}
	if a.readsConfig {
		parts = slices.Insert(parts, 1, a.versions[i].Config.Digest)
	}
	for k, d := range parts {
		path := "/v2/" + a.repo + "/blobs/" + d.String()
		if k == 0 {
			path = "/v2/" + a.repo + "/manifests/" + d.String()
		}
		if !keepsConnection {
			member = s.anyMember()
		}
		s.requested[path] = true
		if res := member.request(address, a.agent, http.MethodGet, path); !d.Names(res.Body.Bytes()) {
			return fmt.Errorf("part %d of version %d, stored at %v: %d %s", k, i, s.site.holders(d), res.Code, res.Body)
		}
	}
	a.isAhead = i < len(a.versions)-1
	return nil
}

func (s *artifacts) anyMember() *server {
	members := s.site.running()
	return members[s.random.IntN(len(members))]
}

func (s *artifacts) mustPull(a *artifact, keepsConnection bool) {
	if err := s.pull(a, keepsConnection); err != nil {
		s.failf("the registry works, but a client does not get %s: %v", a, err)
	}
}

// live lets some time pass, in which the database is replaced and pulled four times a day. Then one artifact is pulled, perhaps in a new version.
func (s *artifacts) live(period time.Duration) {
	end := time.Now().Add(period)
	for next := s.replaced.Add(day / 4); next.Before(end); next = next.Add(day / 4) {
		time.Sleep(time.Until(next))
		s.replaced = next
		s.publish(s.database)
		s.mustPull(s.database, s.random.IntN(2) == 0)
	}
	time.Sleep(time.Until(end))
	a := s.all[s.random.IntN(len(s.all)-1)]
	if s.random.IntN(4) == 0 {
		s.logf("%s moves to version %d", a, len(a.versions))
		s.publish(a)
	}
	s.mustPull(a, s.random.IntN(2) == 0)
}

// redeploy pulls every artifact. Afterwards a chart may move, which only a poller sees.
func (s *artifacts) redeploy() {
	time.Sleep(6 * time.Minute) // until the tags have expired
	for _, a := range s.all {
		s.mustPull(a, true)
	}
	if chart := s.all[1]; s.random.IntN(3) == 0 {
		s.logf("%s moves, and is polled", chart)
		s.publish(chart)
		time.Sleep(6 * time.Minute)
		s.anyMember().request("10.1.0.2", "flux/2.7", http.MethodHead, "/v2/"+chart.repo+"/manifests/1")
	}
}

// explains reports whether a risk is a true one of an artifact. Images do not make way for artifacts.
func (s *artifacts) explains(image, reason string) bool {
	i := slices.IndexFunc(s.all, func(a *artifact) bool { return a.String() == image })
	if i < 0 {
		return false
	}
	size := sizeOf(s.workloads)
	for _, a := range s.all {
		size += int64(a.fileSize + 1<<10)
	}
	return reason == "tag moved" && s.all[i].isAhead || reason == "no room" && size > s.site.setup.disk*4/5
}

// safe returns the artifacts that the report calls safe.
func (s *artifacts) safe() []*artifact {
	safe := slices.Clone(s.all)
	for _, risk := range s.site.report().AtRisk {
		safe = slices.DeleteFunc(safe, func(a *artifact) bool { return a.String() == risk.Image })
	}
	return safe
}

// checkRecords checks that each artifact is in use under its tag, and that nothing but its current parts can take protected room.
func (s *artifacts) checkRecords() {
	records, _ := s.site.running()[0].cache.InUse().Lists()
	for _, a := range s.all {
		x, _ := records.Get(a.String())
		if !x.IsLive(time.Now()) || !x.IsRegular() || len(x.Stored.Parts) > 3 {
			s.failf("%s has the record %+v, want regular use with at most a manifest, a config and a file", a, x)
		}
	}
}

func (s *artifacts) checkServed(safe []*artifact) {
	servesOnlyManifests := s.incident.name == "a dead CDN" || s.rolling != nil && s.incident.name == "a sporadic 403"
	for _, a := range safe {
		// The registry still serves the new version's manifest, and only runtimes get an earlier version instead.
		getsNewVersion := a.isAhead && servesOnlyManifests
		if err := s.pull(a, false); err != nil && !getsNewVersion {
			s.failf("%s was reported as safe, but a new client does not get it: %v", a, err)
		}
	}
}

func (s *artifacts) checkDownloads() {
	for _, a := range s.all {
		for _, r := range s.origin.Requests(origintest.Repo(a.repo), origintest.Blob) {
			if !s.requested[r.Path] {
				s.failf("the registry got %s %s, which no client has requested", r.Method, r.Path)
			}
		}
	}
}
