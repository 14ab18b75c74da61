package scenario

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// removalSetup is the configuration of a site with the upstream docker.io and the hosted registry apps.test.
type removalSetup struct {
	members     int
	inBucket    bool // pushes go to a bucket
	quarantined bool // new images of docker.io/team wait for three days
}

// removalSetups are the places where content is kept in different ways.
var removalSetups = map[string]removalSetup{
	"disk": {members: 1}, "bucket": {members: 1, inBucket: true}, "cluster": {members: 3}, "cluster with a bucket": {members: 3, inBucket: true},
}

// removalSite lets tests create images, remove them, and see what is left on the disks and in the lists.
type removalSite struct {
	*wholeSite
	removalSetup
	members []*pool
	bucket  *deployed.MemoryBucket
	isLayer map[content.Digest]bool
	builds  int
}

const (
	// Cached repositories. The first serves the tags that its upstream has deleted.
	cachedA, cachedB = "docker.io/team/a", "docker.io/team/b"
	// Pushed repositories. Their tags ci-* expire.
	pushedA, pushedB = "apps.test/team/a", "apps.test/team/b"

	removalDisk = 4 << 20
	// collectionRound is longer than push.untagged, and shorter than push.replaced and the retention rule's keep.
	collectionRound = 20 * time.Minute
)

func startRemovalSite(t *testing.T, setup removalSetup) *removalSite {
	s := &removalSite{wholeSite: &wholeSite{t: t, hub: origintest.New(), gossip: clustertest.New(1)}, removalSetup: setup,
		bucket: &deployed.MemoryBucket{}, isLayer: map[content.Digest]bool{}}
	network := new(origintest.Net)
	origintest.ServeIn(t, network, "hub.test:80", s.hub)
	secret := s.write("a secret of this test, of more than 16 bytes")
	file := fmt.Sprintf(`
access: {open: true, trusted_proxies: [127.0.0.1/32]}
tags: [{match: %q, fresh: %[2]v, grace: 0s, on_delete: keep}, {match: "**", fresh: %[2]v, grace: 0s}]
upstreams: {apps.test: {type: hosted}}
push: {untagged: 16m, replaced: 30m, rules: [{on: "apps.test/**:ci-*", keep: 30m}]}
`, cachedA+":*", siteTTL)
	if setup.inBucket {
		file += "bucket: {url: s3://images, endpoint: http://s3.test, region: here, access_key: a, secret_key_file: " + secret + "}\n"
	}
	if setup.quarantined {
		file += `admit: {rules: [{on: "docker.io/team/**", age: 3d}]}`
	}
	for i := range setup.members {
		host := fmt.Sprint("127.0.1.", i+1)
		p := plan{net: network, file: file, fromLoopback: true, flags: map[string][]string{
			"listen": {host + ":5000"}, "admin": {host + ":5001"}, "drain": {"0s"}, "disk": {fmt.Sprint(removalDisk>>20, "MiB")}}}
		if setup.inBucket {
			p.features = []feature.New{s.bucket.Feature}
		}
		if setup.members > 1 {
			maps.Copy(p.flags, map[string][]string{"cluster-bind": {host + ":7946"}, "peer-listen": {host + ":5002"},
				"cluster-name": {fmt.Sprint("m", i)}, "cluster-secret-file": {secret}, "join": {"127.0.1.1:7946", "127.0.1.2:7946"}})
			s.connect(&p)
		}
		s.members = append(s.members, fill(t, p))
	}
	s.wholeSite.members = s.members
	s.settle()
	return s
}

// build is an image with all its content.
type build struct {
	digest    content.Digest
	manifests [][]byte // the image's own is the last
	blobs     [][]byte
}

var baseLayer = bytes.Repeat([]byte("base"), 5000)

// newBuild returns an image, or an index of several platforms, that shares only its config and its base layer with others.
func (s *removalSite) newBuild(platforms ...string) *build {
	s.builds++
	b := &build{blobs: [][]byte{[]byte("{}"), baseLayer}}
	var entries []desc
	for i := range max(1, len(platforms)) {
		layer := bytes.Repeat(fmt.Appendf(nil, "layer %d of build %d;", i, s.builds), 500)
		b.blobs, b.manifests = append(b.blobs, layer), append(b.manifests, manifestOf(nil, baseLayer, layer))
		if len(platforms) > 0 {
			entries = append(entries, descOf(imageType, b.manifests[i]))
			entries[i]["platform"] = desc{"os": "linux", "architecture": platforms[i]}
		}
	}
	if entries != nil {
		b.manifests = append(b.manifests, indexOf(nil, entries...))
	}
	return s.register(b)
}

// newSignature returns a signature of an image: a referrer, or one for cosign's tag.
func (s *removalSite) newSignature(image *build, isReferrer bool) *build {
	payload, fields := []byte("signature of "+image.digest.String()), desc{}
	if top := image.manifests[len(image.manifests)-1]; isReferrer {
		fields = desc{"artifactType": "application/vnd.dev.sigstore.bundle.v0.3+json", "subject": descOf(mediaTypeOf(top), top)}
	}
	return s.register(&build{blobs: [][]byte{[]byte("{}"), payload}, manifests: [][]byte{manifestOf(fields, payload)}})
}

func (s *removalSite) register(b *build) *build {
	b.digest = content.Sum(b.manifests[len(b.manifests)-1])
	for _, data := range b.blobs {
		s.isLayer[content.Sum(data)] = true
	}
	return b
}

func mediaTypeOf(manifest []byte) string {
	var m struct{ MediaType string }
	_ = json.Unmarshal(manifest, &m) // the test has written it
	return m.MediaType
}

func isPushedRepo(repo string) bool { return strings.HasPrefix(repo, apps+"/") }

// publish pushes an image to a hosted repository, or puts it into the upstream of a cached one. The tag may be empty.
func (s *removalSite) publish(w *pool, repo, tag string, b *build) {
	s.t.Helper()
	upstreamRepo := strings.TrimPrefix(repo, "docker.io/")
	for _, data := range b.blobs {
		if isPushedRepo(repo) {
			w.blob(repo, data)
		} else {
			s.hub.PutBlob(upstreamRepo, origintest.Bytes(data))
		}
	}
	for i, data := range b.manifests {
		reference := ""
		if i == len(b.manifests)-1 {
			reference = tag
		}
		if !isPushedRepo(repo) {
			s.hub.PutManifest(upstreamRepo, reference, mediaTypeOf(data), origintest.Bytes(data))
			continue
		}
		if reference == "" {
			reference = content.Sum(data).String()
		}
		w.manifest(repo, reference, data).is(s.t, http.StatusCreated)
	}
}

func splitName(name string) (repo, reference string) {
	repo, reference, isDigest := strings.Cut(name, "@")
	if !isDigest {
		repo, reference, _ = strings.Cut(name, ":")
	}
	return repo, reference
}

// pull pulls a tag or a digest as Podman does, which never requests a tag's digest, and returns the digest; "" if any part fails. The nodes
// that use cachedB have the base layer already, and only one platform.
func (s *removalSite) pull(w *pool, name string) string {
	repo, reference := splitName(name)
	var get func(kind, reference string) (digest string)
	get = func(kind, reference string) string {
		a := w.get("/v2/"+repo+"/"+kind+"/"+reference, "User-Agent", podmanModel.agent)
		if a.status != http.StatusOK || a.err != nil {
			return ""
		}
		m, _ := content.ReadManifest(a.body) // a blob has no parts
		for i, platform := range m.Manifests {
			if (i == 0 || repo != cachedB) && get("manifests", platform.DigestText) == "" {
				return ""
			}
		}
		for _, blob := range m.AllBlobs() {
			isOnNode := blob.Digest.IsZero() || repo == cachedB && blob.Digest == content.Sum(baseLayer)
			if !isOnNode && get("blobs", blob.DigestText) == "" {
				return ""
			}
		}
		return content.Sum(a.body).String()
	}
	return get("manifests", reference)
}

// purgeOutcome is the response to the purge of one name.
type purgeOutcome struct {
	Names      int
	Bytes      int64
	Error      string
	LastCopies []string `json:"last_copies"`
	KeptFor    []string `json:"kept_for"`
}

func (s *removalSite) purge(w *pool, name string, dry, deleted bool) purgeOutcome {
	s.t.Helper()
	a := w.order(http.MethodPost, "/api/v1/purge", fmt.Sprintf(`{"images":[%q],"dry_run":%t,"deleted":%t}`, name, dry, deleted))
	var doc struct{ Images []purgeOutcome }
	if err := json.Unmarshal(a.body, &doc); err != nil || len(doc.Images) != 1 {
		s.t.Fatalf("the purge of %s: %v: %s", name, a, a.body)
	}
	return doc.Images[0]
}

func (s *removalSite) delete(w *pool, name string) answered {
	return w.send(http.MethodDelete, at(splitName(name)), nil)
}

// diskUse returns the size of the content on all disks.
func (s *removalSite) diskUse() int64 { return s.bytesOf(func(content.Digest) bool { return true }) }

func (s *removalSite) bytesOf(counts func(content.Digest) bool) (n int64) {
	for _, w := range s.members {
		for d, size := range s.contentOf(w) {
			if counts(d) {
				n += size
			}
		}
	}
	return n
}

// contentOf returns the size of each content file in a member's data directory. A download takes a second to get there.
func (s *removalSite) contentOf(w *pool) map[content.Digest]int64 {
	sizes := map[content.Digest]int64{}
	err := filepath.WalkDir(w.plan.dir, func(path string, file fs.DirEntry, err error) error {
		d, invalid := content.ParseDigest("sha256:" + filepath.Base(path))
		if err != nil || invalid != nil || !w.store.Holds(d) {
			return nil // a temporary file may have gone
		}
		info, err := file.Info()
		if err == nil {
			sizes[d] = info.Size()
		}
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return sizes
}

// imageRow is a row of the web UI.
type imageRow struct {
	Image, Digest, Retention string
	Size                     int64 `json:"size_bytes"`
	Pinned                   bool
	PinnedDigest             string `json:"pinned_digest"`
	PinnedAs                 string `json:"pinned_as"`
	Actions                  []string
}

// rows returns the tags and untagged images of a repository, by name.
func (s *removalSite) rows(w *pool, repo string) map[string]imageRow {
	rows := map[string]imageRow{}
	for _, row := range docOf[struct{ Tags []imageRow }](s.t, w, "/api/v1/tags?untagged=true&limit=500&repository="+url.QueryEscape(repo)).Tags {
		rows[row.Image] = row
	}
	return rows
}

// repositorySizes returns the size of each listed repository.
func (s *removalSite) repositorySizes(w *pool) map[string]int64 {
	type repository struct {
		Repository string
		Size       int64 `json:"size_bytes"`
	}
	sizes := map[string]int64{}
	for _, r := range docOf[struct{ Repositories []repository }](s.t, w, "/api/v1/repositories?sort=size").Repositories {
		sizes[r.Repository] = r.Size
	}
	return sizes
}

// collect lets retention and garbage collection run until all their periods have passed. use is called before each round.
func (s *removalSite) collect(use func()) {
	for range 6 {
		use()
		s.restartAfter(collectionRound)
		time.Sleep(30 * time.Second) // the bucket's cleaner starts within two minutes
	}
}

// evict pins ever smaller images until the disks have no room for anything evictable, and then removes them.
func (s *removalSite) evict() {
	const filler = "docker.io/other/filler"
	w := s.members[0]
	var pinned []string
	for size := removalDisk / 4; size >= 4<<10; {
		s.builds++
		layer, tag := bytes.Repeat(fmt.Appendf(nil, "%8d", s.builds), size/8), fmt.Sprint(s.builds)
		s.publish(nil, filler, tag, &build{blobs: [][]byte{[]byte("{}"), layer}, manifests: [][]byte{manifestOf(nil, layer)}})
		pinned = append(pinned, filler+":"+tag)
		a := w.order(http.MethodPost, "/api/v1/warm", fmt.Sprintf(`{"images":[%q],"pin":true}`, filler+":"+tag))
		if bytes.Contains(a.body, []byte(`"error"`)) || len(pinned) > 8*len(s.members) {
			size /= 2
		}
	}
	names, _ := json.Marshal(pinned)
	w.order(http.MethodPost, "/api/v1/unpin", fmt.Sprintf(`{"images":%s}`, names))
	s.settle()
	if got := s.purge(w, filler+":*", false, false); got.Error != "" {
		s.t.Fatal(got.Error)
	}
}

// contentKeys returns the keys of all blobs and manifests in the bucket.
func (s *removalSite) contentKeys() (keys []string) {
	all, _, _ := s.bucket.List(context.Background(), "", "", 0)
	for _, x := range all {
		if strings.HasPrefix(x.Key, "blobs/") || strings.Contains(x.Key, "/-/manifests/") {
			keys = append(keys, x.Key)
		}
	}
	return keys
}
