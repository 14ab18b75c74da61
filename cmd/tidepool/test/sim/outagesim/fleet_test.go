package outagesim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	day        = 24 * time.Hour
	amd64      = "linux/amd64"
	arm64      = "linux/arm64"
	containerd = "containerd/v2.1.4"
	layerSize  = 4 << 10
)

// workload is a tag that the fleet runs, with all that it has pointed to.
type workload struct {
	repo      string
	isPrivate bool
	isListed  bool
	platforms []string // of the nodes that run it
	versions  []version
	isGone    bool // deleted or withdrawn upstream
	isDenied  bool // with its whole repository
}

func (w *workload) String() string { return registry + "/" + w.repo + ":1" }

// version is an index, with the manifest and the blobs of each platform.
type version struct {
	index content.Digest
	parts map[string][]content.Digest
}

// publish moves the tag to a new version. Each has a layer of its own on top of one of two bases.
func (w *workload) publish(o *origintest.Origin, base int) {
	v, entries := version{parts: map[string][]content.Digest{}}, []content.Descriptor{}
	describe := func(mediaType string, c *origintest.Content) content.Descriptor {
		return content.Descriptor{MediaType: mediaType, Digest: c.Digest(), Size: c.Size()}
	}
	encode := func(m content.Manifest) *origintest.Content {
		text, _ := json.Marshal(m) // it has only texts and numbers
		return origintest.Bytes(text)
	}
	for _, platform := range []string{amd64, arm64} {
		blob := func(mediaType, name string, size int) content.Descriptor {
			return describe(mediaType, o.PutBlob(w.repo, origintest.Bytes(fmt.Appendf(nil, "%-*s", size, name+platform))))
		}
		const layer = "application/vnd.oci.image.layer.v1.tar"
		own := fmt.Sprint(w.repo, len(w.versions))
		m := content.Manifest{SchemaVersion: 2, MediaType: content.TypeImage, Config: blob(content.TypeConfig, "config "+own, 0),
			Layers: []content.Descriptor{blob(layer, fmt.Sprint("base ", base), layerSize), blob(layer, own, layerSize)}}
		entry := describe(content.TypeImage, o.PutManifest(w.repo, "", content.TypeImage, encode(m)))
		entry.Platform = &content.Platform{OS: "linux", Architecture: path.Base(platform)}
		entries, v.parts[platform] = append(entries, entry), []content.Digest{entry.Digest, m.Config.Digest, m.Layers[0].Digest, m.Layers[1].Digest}
	}
	v.index = o.PutManifest(w.repo, "1", content.TypeIndex, encode(content.NewIndex(entries))).Digest()
	w.versions = append(w.versions, v)
}

// node pulls as containerd does: it resolves the tag by HEAD, and requests only what it lacks.
type node struct {
	address, platform string
	has               map[content.Digest]bool
	runs              map[*workload]int // the version
}

func (c *checker) newNode(platform string) *node {
	c.addresses++
	return &node{fmt.Sprintf("10.0.%d.%d", c.addresses/250, c.addresses%250+1), platform, map[content.Digest]bool{}, map[*workload]int{}}
}

// preload gives a node the current version, as if it had pulled it before the cache was installed.
func (n *node) preload(w *workload) {
	v := w.versions[len(w.versions)-1]
	for _, d := range append(v.parts[n.platform], v.index) {
		n.has[d] = true
	}
	n.runs[w] = len(w.versions) - 1
}

// get sends a request to any member, as a load balancer would.
func (c *checker) get(client, agent, method string, w *workload, kind, name string) *httptest.ResponseRecorder {
	members := c.site.running()
	return members[c.random.IntN(len(members))].request(client, agent, method, "/v2/"+w.repo+"/"+kind+"/"+name)
}

// resolve returns which version a tag resolves to for a client, or -1.
func (c *checker) resolve(client, agent string, w *workload) (int, *httptest.ResponseRecorder) {
	res := c.get(client, agent, http.MethodHead, w, "manifests", "1")
	d := res.Header().Get("Docker-Content-Digest")
	return slices.IndexFunc(w.versions, func(v version) bool { return res.Code == http.StatusOK && v.index.String() == d }), res
}

func isEarlier(res *httptest.ResponseRecorder) bool {
	return strings.Contains(strings.Join(res.Header()["Warning"], " "), "is an earlier image")
}

// pull returns why a node does not get a workload. It checks that the node is never downgraded.
func (c *checker) pull(n *node, w *workload) error {
	i, res := c.resolve(n.address, containerd, w)
	if i < 0 {
		return fmt.Errorf("the tag: %d", res.Code)
	}
	if was, runs := n.runs[w]; runs && i < was {
		c.failf("%s runs version %d of %s, and is given version %d", n.address, was, w, i)
	}
	if isEarlier(res) {
		c.fallbacks++
	}
	for k, d := range append([]content.Digest{w.versions[i].index}, w.versions[i].parts[n.platform]...) {
		kind := "blobs"
		if k < 2 {
			kind = "manifests"
		}
		if n.has[d] {
			continue
		}
		if res := c.get(n.address, containerd, http.MethodGet, w, kind, d.String()); res.Code != http.StatusOK || !d.Names(res.Body.Bytes()) {
			return fmt.Errorf("part %d of version %d for %s, stored at %v: %d %s", k, i, n.platform, c.site.holders(d), res.Code, res.Body)
		}
		n.has[d] = true
	}
	n.runs[w] = i
	return nil
}

// poll asks for all tags as Renovate or Flux would. A poller never gets an earlier image, which it would roll out.
func (c *checker) poll() {
	for _, w := range c.workloads {
		if _, res := c.resolve("10.1.0.1", "renovate/41", w); isEarlier(res) {
			c.failf("a poller is given an earlier image of %s", w)
		}
	}
}
