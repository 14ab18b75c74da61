package scenario

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestHuggingFaceByTagOnly has a registry that names a digest in HEAD and serves no manifest by it.
func TestHuggingFaceByTagOnly(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const explanation = "The specified tag is not available in the repository"
	var model atomic.Pointer[origintest.Content]
	hf := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		m := model.Load()
		if path.Base(r.URL.Path) != "Q4_K_M" || m == nil {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"error":"`+explanation+`."}`)
			return
		}
		w.Header().Set("Content-Type", imageType)
		w.Header().Set("Docker-Content-Digest", m.Digest().String())
		_, _ = w.Write(m.Bytes())
	}))
	t.Cleanup(hf.Close)
	members := membersOf(t, origintest.New(), 2, "tags: [{match: '**', fresh: never}]\nupstreams: {hf.co: {endpoints: '"+hf.URL+"'}}\n")
	const manifests = "/v2/hf.co/org/model/manifests/"
	for seed, method := range []string{http.MethodHead, http.MethodGet, http.MethodHead} {
		want := origintest.Build(origintest.Spec{Seed: uint64(seed)}).Top.Content
		model.Store(want)
		for _, w := range members {
			w.do(method, manifests+"Q4_K_M").has(t, "Docker-Content-Digest", want.Digest().String(), "Warning", "")
			w.get(digestOfModel(manifests, want)).brings(t, want)
		}
	}
	for _, w := range members {
		if a := w.get(manifests + "Q9"); a.status != http.StatusUnsupportedMediaType || !strings.Contains(string(a.body), explanation) {
			t.Errorf("an unknown quantization: %v, want 415 with the registry's text: %s", a, a.body)
		}
		w.get(digestOfModel(manifests, origintest.Bytes([]byte("never served")))).is(t, http.StatusNotFound)
	}
	model.Store(nil)
	members[0].get(manifests+"Q4_K_M").is(t, http.StatusNotFound) // deleted, as at any registry
}

func digestOfModel(manifests string, c *origintest.Content) string {
	return manifests + c.Digest().String()
}
