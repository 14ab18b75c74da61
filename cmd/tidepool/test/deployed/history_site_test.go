package deployed

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// public is an upstream without credentials that takes pushes. There and in Private, anyone may pull open/**, and Developer everything.
const public = "ghcr.io"

// shape is what a seed fixes for a whole history.
type shape struct {
	members, zones int
	deniesUnknown  bool // public responds with 401 for the repositories that only the site has
	quarantines    bool // an age rule covers those repositories
	agent          string
}

// history is a site, what has happened to it, and how it has responded. A seed's random choices must not depend on the site's size.
type history struct {
	*Site
	shape
	random  *rand.Rand
	origins map[string]*origintest.Origin
	clients map[route]*http.Transport

	isSlow         atomic.Bool  // members send each other the header of a blob at once, and its body late
	isEarlier      atomic.Bool  // see unmarked
	heldDelay      atomic.Int64 // of responses to requests for stored content only
	betweenMembers atomic.Int64 // requests for content

	images           []*storedImage
	isDown           map[string]bool // by registry
	isOffline        bool
	hadOutage        bool // or was offline
	lacksCredentials bool
	crashed          []*Instance
	keepers          map[string][]string // by repository, as they were before the crash

	events []string
	seen   []observation
}

const containerd, crane = "containerd/v2.1.0", "go-containerregistry/v0.20.0"

func randomShape(r *rand.Rand) shape {
	return shape{members: pick(r, []int{3, 5}), zones: 1 + r.IntN(2), deniesUnknown: r.IntN(2) == 0, quarantines: r.IntN(3) == 0,
		agent: pick(r, []string{containerd, crane})}
}

func newHistory(t *testing.T, s shape, random *rand.Rand, isCluster bool) *history {
	h := &history{shape: s, random: random, clients: map[route]*http.Transport{}, isDown: map[string]bool{}}
	l := NewLauncher(t, NewNetwork(t))
	l.FixMembership()
	l.WrapPeers = h.interfere
	size := 1
	if isCluster {
		size = h.members
	}
	h.Site = NewSite(l, size)
	h.origins = map[string]*origintest.Origin{public: h.startRegistry(public, ""), Private: h.Private}
	if h.deniesUnknown {
		h.origins[public].Private(ownRepositories...)
	}
	for i, m := range h.Members {
		h.configure(m)
		if isCluster && h.zones > 1 {
			m.Settings.In("cluster")["zone"] = fmt.Sprint("zone", i%h.zones)
		}
	}
	h.Start(h.Members...)
	return h
}

func (h *history) configure(m *Instance) {
	m.Settings.In("upstreams")[public] = Settings{"endpoints": h.endpoints[public], "push": true}
	m.Settings.In("push")["untagged"] = untaggedFor.String()
	access := m.Settings.In("access")
	openToAll := Settings{"who": "anyone", "may": "pull", "on": []string{public + "/open/**", Private + "/open/**"}}
	access["rules"] = append(access["rules"].([]Settings), openToAll)
	if h.quarantines {
		m.Settings.In("admit")["rules"] = []Settings{{"on": []string{public + "/pay/**", Private + "/pay/**"}, "age": "3d", "if_none": "refuse"}}
	}
}

// setTagRule puts a rule before the others under tags.
func (h *history) setTagRule(rule Settings) {
	for _, m := range h.Members {
		rules, _ := m.Settings["tags"].([]Settings)
		m.Settings["tags"] = slices.Insert(rules, 0, rule)
	}
	h.Reload(h.Members...)
}

// chance is true once in n times.
func (h *history) chance(n int) bool { return h.random.IntN(n) == 0 }

// member returns the running member with a number, or else the next one.
func (h *history) member(number int) *Instance {
	for ; ; number++ {
		if m := h.Members[number%len(h.Members)]; m.Server != nil {
			return m
		}
	}
}

func (h *history) interfere(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/open" || r.URL.Path == "/v1/resolve" {
			h.betweenMembers.Add(1)
		}
		if r.URL.Query().Has("held") {
			time.Sleep(time.Duration(h.heldDelay.Load()))
		}
		if h.isEarlier.Load() {
			w = unmarked{w}
		}
		if h.isSlow.Load() && r.URL.Query().Get("kind") == "blob" {
			w = slowBody{w}
		}
		next.ServeHTTP(w, r)
	})
}

// unmarked responds as versions up to 1.5.0 do, which pass off pushed content as the registry's.
type unmarked struct{ http.ResponseWriter }

func (w unmarked) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w unmarked) WriteHeader(status int) {
	w.Header().Del("Tidepool-Local")
	w.ResponseWriter.WriteHeader(status)
}

type slowBody struct{ http.ResponseWriter }

func (w slowBody) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w slowBody) Write(b []byte) (int, error) {
	if len(b) > 1000 {
		_ = http.NewResponseController(w).Flush() // Write reports any error.
		time.Sleep(time.Second)
	}
	return w.ResponseWriter.Write(b)
}

// request is a client's request for a path in a repository.
type request struct{ who, method, repo, path string }

// prepare returns the function that sends a request, and returns its status and body. Unlike prepare, that is safe for concurrent use.
func (h *history) prepare(m *Instance, r request, body []byte, headers ...string) func() (int, []byte) {
	key := route{member: m, who: r.who}
	if h.clients[key] == nil {
		h.clients[key] = h.Transport(identities[r.who], m)
		h.clients[key].ForceAttemptHTTP2 = true
	}
	transport := h.clients[key]
	req, err := http.NewRequestWithContext(h.T.Context(), r.method, "https://"+Name+"/v2/"+r.repo+r.path, bytes.NewReader(body))
	h.Must(err)
	req.Header.Set("User-Agent", h.agent)
	if r.who != anonymous {
		req.SetBasicAuth(r.who, h.Secrets[r.who])
	}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	return func() (int, []byte) {
		res, err := transport.RoundTrip(req)
		if err != nil {
			return 0, []byte(err.Error())
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if err != nil {
			return 0, []byte(err.Error())
		}
		return res.StatusCode, text
	}
}

// change sends a request that must have a status.
func (h *history) change(m *Instance, want int, r request, body []byte, headers ...string) {
	if status, text := h.prepare(m, r, body, headers...)(); status != want {
		h.T.Fatalf("%v on %d servers: got %d %s, want %d, after:\n%s", r, len(h.Members), status, text, want, strings.Join(h.events, "\n"))
	}
}

// storedImage is an image of a registry, or one that was pushed under a registry's name. It may share layers with others.
type storedImage struct {
	repo, tag   string // no tag: another image has replaced it
	manifest    []byte
	blobs       [][]byte // the config first
	isPushed    bool
	isPinned    bool
	isDeleted   bool
	isCollected bool   // its layers have expired since
	isLastCopy  bool   // its registry has deleted the repository
	isRescued   bool   // it has been pinned or kept since
	otherRepo   string // has the same image, until it is purged
}

const ociManifest = "application/vnd.oci.image.manifest.v1+json"

// The shared layers are large enough to be proven by a sample. No registry has secretBase.
var (
	publicBase = bytes.Repeat([]byte("public "), 10_000)
	secretBase = bytes.Repeat([]byte("secret "), 10_000)
)

func (h *history) newImage(repo string, shared ...[]byte) *storedImage {
	img := &storedImage{repo: repo, tag: fmt.Sprint("v", len(h.images))}
	img.blobs = slices.Concat([][]byte{fmt.Appendf(nil, `{"author":%q}`, img.tag)}, shared)
	describe := func(kind string, b []byte) string {
		return fmt.Sprintf(`{"mediaType":"application/vnd.oci.image.%s","digest":"%s","size":%d}`, kind, content.Sum(b), len(b))
	}
	var layers []string
	for _, layer := range shared {
		layers = append(layers, describe("layer.v1.tar", layer))
	}
	img.manifest = fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":%s,"layers":[%s]}`, ociManifest,
		describe("config.v1+json", img.blobs[0]), strings.Join(layers, ","))
	h.images = append(h.images, img)
	return img
}

func registryOf(repo string) string {
	registry, _, _ := strings.Cut(repo, "/")
	return registry
}

func (img *storedImage) parts() [][]byte { return slices.Concat([][]byte{img.manifest}, img.blobs) }

func (img *storedImage) isLivePush() bool { return img.isPushed && !img.isDeleted }

func (img *storedImage) manifestPath() string {
	return "/manifests/" + content.Sum(img.manifest).String()
}
