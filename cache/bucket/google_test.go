package bucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// googleStorage answers as Google's XML API is documented to do, as far as a bucket needs it.
type googleStorage struct {
	t       *testing.T
	mu      sync.Mutex
	objects map[string]googleObject
	last    int
}

type googleObject struct {
	data       []byte
	generation int
	header     http.Header
}

func (g *googleStorage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Amz-") || name == "If-Match" || name == "If-None-Match" {
			g.t.Errorf("%s %s has %s, which Google refuses or ignores", r.Method, r.URL, name)
		}
	}
	if r.Header.Get("Authorization") != "Bearer token" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	key, found := strings.CutPrefix(r.URL.Path, "/my_images/")
	if !found || key == "" {
		g.list(w, r.URL.Query())
		return
	}
	now, exists := g.objects[key]
	switch r.Method {
	case http.MethodPut:
		if want := r.Header.Get("X-Goog-If-Generation-Match"); want != "" && want != fmt.Sprint(now.generation) {
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		data, err := io.ReadAll(r.Body)
		if err != nil {
			g.t.Error(err)
		}
		w.Header().Set("Content-Type", "text/html; charset=UTF-8")
		g.last++
		g.objects[key] = googleObject{data, g.last, r.Header}
	case http.MethodDelete:
		delete(g.objects, key)
		w.WriteHeader(http.StatusNoContent)
	default:
		if !exists {
			w.Header().Set("Content-Type", "application/xml; charset=UTF-8")
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, "<Error><Code>NoSuchKey</Code></Error>")
			return
		}
		w.Header().Set("ETag", `"an MD5"`)
		w.Header().Set("X-Goog-Generation", fmt.Sprint(now.generation))
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(now.data))
	}
}

func (g *googleStorage) list(w http.ResponseWriter, q url.Values) {
	w.Header().Set("Content-Type", "application/xml; charset=UTF-8")
	fmt.Fprint(w, "<ListBucketResult>")
	for _, key := range slices.Sorted(maps.Keys(g.objects)) {
		if strings.HasPrefix(key, q.Get("prefix")) && key > q.Get("marker") {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>", key, len(g.objects[key].data))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

// TestGoogle makes the requests of a bucket at a server that knows only Google's headers.
func TestGoogle(t *testing.T) {
	storage := &googleStorage{t: t, objects: map[string]googleObject{}}
	transport := answering(func(r *http.Request) *http.Response {
		w := httptest.NewRecorder()
		r = r.Clone(r.Context())
		r.Body = cmp.Or[io.ReadCloser](r.Body, http.NoBody)
		storage.ServeHTTP(w, r)
		return w.Result()
	})
	at := url.URL{Scheme: "https", Host: "storage.googleapis.com"}
	asked := 0
	c, err := NewClient(ClientOptions{Endpoint: at, Region: "auto", Bucket: "my_images", Transport: transport, KMSKey: "key", StorageClass: "NEARLINE",
		Google: func(context.Context) (string, time.Time, error) {
			asked++
			return "token", time.Now().Add(time.Hour), nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	put := func(text string, how Writing) error {
		return c.Put(t.Context(), "a", strings.NewReader(text), int64(len(text)), how)
	}
	if err := errors.Join(put("one", Writing{New: true, SHA256: content.Sum([]byte("one"))})); err != nil {
		t.Fatal(err)
	}
	if header := storage.objects["a"].header; header.Get("X-Goog-Encryption-Kms-Key-Name") != "key" || header.Get("X-Goog-Storage-Class") != "NEARLINE" {
		t.Errorf("the header is %v", header)
	}
	if err := put("two", Writing{New: true}); !errors.Is(err, errChanged) {
		t.Errorf("a new object that exists: %v", err)
	}
	o, err := c.Get(t.Context(), "a", 1, 2)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(o.Body); err != nil || string(got) != "ne" || o.Size != 3 {
		t.Errorf("a range is %q of %d, %v", got, o.Size, err)
	}
	if err := errors.Join(o.Body.Close(), put("two", Writing{Over: o.ETag})); err != nil {
		t.Errorf("over the version that was read: %v", err)
	}
	if err := put("three", Writing{Over: o.ETag}); !errors.Is(err, errChanged) {
		t.Errorf("over an older version: %v", err)
	}
	list, more, err := c.List(t.Context(), "", "", 10)
	if err != nil || more || len(list) != 1 || list[0].Key != "a" {
		t.Errorf("the list is %v, %v, %v", list, more, err)
	}
	b := open(t, c)
	mustPush(t, b, "latest", "first")
	mustPush(t, b, "latest", "second")
	if err := whole(t.Context(), b, tagged("latest")); err != nil || b.State().IgnoresConditions {
		t.Errorf("%v, and the state is %+v", err, b.State())
	}
	if _, err := c.Sign(t.Context(), "a", time.Minute); err == nil {
		t.Error("a URL without a key to sign it")
	}
	if err := c.Delete(t.Context(), "a"); err != nil || asked != 1 {
		t.Errorf("%v, and %d tokens", err, asked)
	}
}
