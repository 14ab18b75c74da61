package bucket

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestETagStaysStrong reads an object from an object store that, like Cloudflare R2, weakens the ETag for clients that accept gzip.
func TestETagStaysStrong(t *testing.T) {
	storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		etag := `"0123"`
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			etag = "W/" + etag
		}
		w.Header().Set("ETag", etag)
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		_, _ = w.Write([]byte("{}"))
	}))
	defer storage.Close()
	b := open(t, client(t, strings.TrimPrefix(storage.URL, "http://"), "images", secret))
	if _, object, err := b.read(t.Context(), "tags/1", b.Patience); err != nil || object.ETag != "0123" {
		t.Errorf("the ETag is %q (%v), want 0123", object.ETag, err)
	}
}
