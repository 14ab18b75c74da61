package proxy

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cache"
)

func TestStoreInDoubtIsReportedAsUnavailable(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	store, err := cache.New(t.Context(), emptySource{}, cache.Options{Dir: dir, Disk: 1 << 30, Hosted: func(string) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if err := os.Rename(dir, dir+".moved"); err != nil {
		t.Fatal(err)
	}
	h := &Handler{
		Store: store, Names: Names{Upstreams: map[string]Upstream{"apps.test": {}}},
		Pushes: &Pushes{Store: store, Hosted: []string{"apps.test"}, Takes: func(string) error { return nil }},
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodDelete, "/v2/apps.test/app/manifests/1", nil))
	if status := w.Header().Get("Cache-Status"); w.Code != http.StatusServiceUnavailable || status != "tidepool; detail=store" {
		t.Errorf("got %d with Cache-Status %q, want 503 with detail=store: %s", w.Code, status, w.Body)
	}
}

func TestUnknownRegistryIsDeniedWithoutPushes(t *testing.T) {
	store, err := cache.New(t.Context(), emptySource{}, cache.Options{Dir: t.TempDir(), Disk: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	w := httptest.NewRecorder()
	h := &Handler{Store: store, Names: Names{Imported: true}}
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v2/other.test/app/manifests/1", nil))
	if w.Code != http.StatusForbidden {
		t.Errorf("got %d, want 403 for a registry that is neither configured nor imported: %s", w.Code, w.Body)
	}
}
