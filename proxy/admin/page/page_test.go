package page_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/admin/page"
)

func TestRoutes(t *testing.T) {
	mux := http.NewServeMux()
	page.Routes(mux)
	for path, want := range map[string]string{
		"/": "text/html; charset=utf-8", "/page/page.js": "text/javascript; charset=utf-8", "/page/page.css": "text/css; charset=utf-8",
		"/page/icon.svg": "image/svg+xml", "/page/none.svg": "", "/page/page.go": "", "/page/..%2fpage.js": "", "/none": "",
	} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if found := w.Code == http.StatusOK; found != (want != "") || found && (w.Header().Get("Content-Type") != want || w.Header().Get("Content-Security-Policy") == "") {
			t.Errorf("%s: %d, %v", path, w.Code, w.Header())
		}
	}
}
