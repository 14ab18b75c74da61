package scenario

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// huggingFace has two manifests for the tag Q4_K_M of org/model-gguf, chosen by the User-Agent. It serves none by its digest.
type huggingFace struct {
	url      string
	forAgent map[string]*origintest.Content
	requests atomic.Int32
}

func newHuggingFace(t *testing.T) *huggingFace {
	usual := origintest.Build(origintest.Spec{}).Top.Content
	llama := origintest.Bytes([]byte(`{"ggufFile": {"rfilename": "model.gguf"},` + string(usual.Bytes()[1:])))
	h := &huggingFace{forAgent: map[string]*origintest.Content{
		"ollama/0.24.0 (amd64 linux)": usual, "curl/8": usual, "llama-cpp": llama, "llama-cpp/b8000-private": llama}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.requests.Add(1)
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path != "/v2/org/model-gguf/manifests/Q4_K_M":
			w.WriteHeader(http.StatusNotFound)
		case r.UserAgent() == "llama-cpp":
			_, _ = w.Write(llama.Bytes())
		case strings.HasPrefix(r.UserAgent(), "tidepool/"):
			_, _ = w.Write(usual.Bytes())
		default:
			t.Errorf("a client's User-Agent has reached the registry: %s", r.UserAgent())
		}
	}))
	t.Cleanup(s.Close)
	h.url = s.URL
	return h
}

// check asks w as each client, by the registry's name, an alias and a virtual upstream.
func (h *huggingFace) check(t *testing.T, w *pool) {
	t.Helper()
	for _, name := range []string{"hf.co/Org/Model-GGUF", "hf.co/org/model-gguf", "models.test/org/model-gguf", "all/org/model-gguf"} {
		for agent, want := range h.forAgent {
			path := "/v2/" + name + "/manifests/Q4_K_M"
			w.get(path, "User-Agent", agent).brings(t, want)
			w.head(path, "User-Agent", agent).has(t, "Docker-Content-Digest", want.Digest().String(), "Vary", "User-Agent")
		}
	}
}

func (h *huggingFace) config() string {
	return "aliases: [{from: models.test/**, to: hf.co/**}]\n" +
		"upstreams: {hf.co: {endpoints: '" + h.url + "'}, all: {type: virtual, of: [docker.io, hf.co]}}\n"
}

func TestManifestsByUserAgent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	hub := func() map[string]string {
		return map[string]string{"docker.io": origintest.Serve(t, origintest.New()).URL}
	}
	t.Run("memory and disk", func(t *testing.T) {
		h := newHuggingFace(t)
		w := fill(t, plan{registries: hub(), file: h.config() + "tags: [{fresh: 5m}]\n"})
		h.check(t, w)
		w.close()
		w.open()
		h.check(t, w)
		if n := h.requests.Load(); n != 2 {
			t.Errorf("%d requests for two manifests", n)
		}
		w.get("/v2/hf.co/org/model-gguf/manifests/"+strings.Repeat("a", 128), "User-Agent", "llama-cpp").is(t, http.StatusBadRequest)
	})
	t.Run("members", func(t *testing.T) {
		h := newHuggingFace(t)
		for _, w := range membersOf(t, origintest.New(), 3, h.config()) {
			h.check(t, w)
		}
	})
	t.Run("a tidepool in front", func(t *testing.T) {
		h := newHuggingFace(t)
		h.url = fill(t, plan{registries: hub(), file: h.config()}).url + "/v2/hf.co"
		h.check(t, fill(t, plan{registries: hub(), file: h.config()}))
	})
	t.Run("other registries", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1__llama-cpp", origintest.Spec{})
		w := fill(t, plan{registries: map[string]string{"docker.io": origintest.Serve(t, o).URL}})
		w.get(manifestPath("1"), "User-Agent", "llama-cpp").is(t, http.StatusNotFound)
		w.get(manifestPath("1__llama-cpp"), "User-Agent", "llama-cpp").brings(t, img.Top.Content)
		for _, r := range o.Requests() {
			if agent := r.Header.Get("User-Agent"); !strings.HasPrefix(agent, "tidepool/") {
				t.Errorf("%s was asked for by %s", r.Path, agent)
			}
		}
	})
}
