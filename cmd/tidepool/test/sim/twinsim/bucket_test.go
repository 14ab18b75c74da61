package twinsim

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	bucketHost = "s3.example"
	bucketName = "images"
)

// objectStore speaks as much of the S3 protocol as tidepool needs for small objects. It is on the network, so it can fail as a real one does.
type objectStore struct {
	mu      sync.Mutex
	objects map[string]object

	routes http.Handler
	spoil  atomic.Pointer[func(http.ResponseWriter, *http.Request)] // handles all requests while it is set
}

// object has the field names of an entry in a listing.
type object struct {
	Key          string
	ETag         string
	Size         int
	LastModified time.Time
	data         []byte
}

// serveBucket serves an empty bucket until the test ends.
func serveBucket(t *testing.T, l net.Listener) *objectStore {
	store := &objectStore{objects: map[string]object{}}
	routes := http.NewServeMux()
	routes.HandleFunc("GET /"+bucketName+"/{$}", store.list)
	routes.HandleFunc("GET /"+bucketName+"/{key...}", store.get)
	routes.HandleFunc("PUT /"+bucketName+"/{key...}", store.put)
	routes.HandleFunc("DELETE /"+bucketName+"/{key...}", store.delete)
	store.routes = routes
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		spoil := store.spoil.Load()
		if spoil == nil {
			routes.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body) // Only then does the server notice that the client has left.
		r.Body = io.NopCloser(bytes.NewReader(body))
		(*spoil)(w, r)
	})}
	go func() { _ = server.Serve(l) }() // until it is closed
	t.Cleanup(func() { _ = server.Close() })
	return store
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func (s *objectStore) get(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	o, exists := s.objects[r.PathValue("key")]
	s.mu.Unlock()
	if !exists {
		refuse(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	w.Header().Set("ETag", o.ETag)
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", o.LastModified, bytes.NewReader(o.data))
}

func (s *objectStore) put(w http.ResponseWriter, r *http.Request) {
	data, err := io.ReadAll(r.Body)
	if err != nil {
		refuse(w, http.StatusBadRequest, "IncompleteBody")
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := r.PathValue("key")
	old, exists := s.objects[key]
	expected := r.Header.Get("If-Match")
	isUnexpected := exists && r.Header.Get("If-None-Match") != ""
	if isUnexpected || expected != "" && expected != old.ETag {
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	s.objects[key] = object{Key: key, ETag: strconv.Quote(content.Sum(data).Hex()), Size: len(data), LastModified: time.Now().UTC(), data: data}
	w.Header().Set("ETag", s.objects[key].ETag)
}

func (s *objectStore) delete(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, r.PathValue("key"))
	w.WriteHeader(http.StatusNoContent)
}

// list responds with a single page. There are never any unfinished uploads.
func (s *objectStore) list(w http.ResponseWriter, r *http.Request) {
	var page struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []object
	}
	if query := r.URL.Query(); !query.Has("uploads") {
		page.Contents = s.find(query)
	}
	w.Header().Set("Content-Type", "application/xml")
	_ = xml.NewEncoder(w).Encode(page) // It fails only if the client has left.
}

func (s *objectStore) find(query url.Values) (found []object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if strings.HasPrefix(key, query.Get("prefix")) && key > query.Get("start-after") {
			found = append(found, s.objects[key])
		}
	}
	return found
}
