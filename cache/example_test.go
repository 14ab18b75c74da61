package cache_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// A program reads an image twice. The registry is asked once.
func Example() {
	origin := origintest.New() // a registry for tests
	origin.PutImage("library/app", "1", origintest.Spec{})
	registry := httptest.NewServer(origin)
	defer registry.Close()
	dir, _ := os.MkdirTemp("", "")
	defer os.RemoveAll(dir)

	source, err := upstream.New([]upstream.Config{{Name: "docker.io", Endpoints: []string{registry.URL}}}, upstream.Options{})
	if err != nil {
		log.Fatal(err)
	}
	store, err := cache.New(context.Background(), source, cache.Options{Dir: dir, Disk: 10 << 30})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	tag := content.Ref{Registry: "docker.io", Repo: "library/app", Kind: content.KindManifest, Tag: "1"}
	for range 2 {
		manifest, err := store.Open(context.Background(), tag, content.Whole)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("asked the registry:", manifest.From == cache.FromUpstream)
		manifest.Close()
	}
	// Output:
	// asked the registry: true
	// asked the registry: false
}

// A program inspects a cache, and removes a repository from it.
func ExampleCache_Purge() {
	origin := origintest.New()
	origin.PutImage("library/app", "1", origintest.Spec{})
	registry := httptest.NewServer(origin)
	defer registry.Close()
	dir, _ := os.MkdirTemp("", "")
	defer os.RemoveAll(dir)
	ctx := context.Background()

	registries, err := upstream.New([]upstream.Config{{Name: "docker.io", Endpoints: []string{registry.URL}}}, upstream.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer registries.Close()
	store, err := cache.New(ctx, registries, cache.Options{Dir: dir, Disk: 10 << 30})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	repository := content.Ref{Registry: "docker.io", Repo: "library/app", Kind: content.KindManifest}
	tag := repository
	tag.Tag = "1"
	found, err := store.Stat(ctx, tag)
	if err != nil {
		log.Fatal(err)
	}
	manifest, err := store.Open(ctx, tag, content.Whole)
	if err != nil {
		log.Fatal(err)
	}
	manifest.Close()
	store.Images(ctx, func(content.Ref) bool { return true }, func(image cache.Image) bool {
		fmt.Println(image.Ref, "is stored:", store.Holds(image.Digest))
		return true
	})

	if _, err := store.Purge(ctx, repository, time.Now(), false); err != nil {
		log.Fatal(err)
	}
	fmt.Println("after the purge:", store.Holds(found.Digest))
	// Output:
	// docker.io/library/app:1 is stored: true
	// after the purge: false
}

// A program exports a cache's state to its own monitoring.
func ExampleCache_Health() {
	var store *cache.Cache // see New
	http.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		if err := store.Health(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "bytes on disk:", store.Stats().DiskBytes, "warning:", store.Warning())
	})
}

// blobs is a Source that has some blobs in one repository, and no manifests.
type blobs map[content.Digest][]byte

func (b blobs) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	answer, err := b.Open(ctx, ref, want)
	answer.Body = nil
	return answer, err
}

func (b blobs) Open(_ context.Context, ref content.Ref, _ content.Want) (answer content.Answer, err error) {
	if ref.Repo != "files" {
		return answer, content.ErrDenied
	}
	var body []byte
	switch ref.Kind {
	case content.KindBlob:
		body = b[ref.Digest]
	case content.KindTags:
		answer.MediaType = "application/json"
		if body, err = json.Marshal(content.TagList{Name: ref.Repo, Tags: []string{}}); err != nil {
			return answer, fmt.Errorf("%w: %w", content.ErrUnavailable, err)
		}
	case content.KindManifest, content.KindReferrers:
	}
	if body == nil {
		return answer, content.ErrNotFound
	}
	answer.Digest, answer.Size, answer.Body = content.Sum(body), int64(len(body)), io.NopCloser(bytes.NewReader(body))
	return answer, nil
}

// A program caches content from a Source of its own.
func ExampleSource() {
	text := []byte("a layer")
	var source cache.Source = blobs{content.Sum(text): text}
	dir, _ := os.MkdirTemp("", "")
	defer os.RemoveAll(dir)
	ctx := context.Background()

	store, err := cache.New(ctx, source, cache.Options{Dir: dir, Disk: 10 << 30, Private: func(string) bool { return true }})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	var blob *cache.Blob
	blob, err = store.Open(ctx, content.Ref{Registry: "files.corp", Repo: "files", Kind: content.KindBlob, Digest: content.Sum(text)}, content.Whole)
	if err != nil {
		log.Fatal(err)
	}
	defer blob.Close()
	var got bytes.Buffer
	if err := blob.SendRange(ctx, &got, 0, blob.Size); err != nil {
		log.Fatal(err)
	}
	fmt.Println(got.String())
	// Output: a layer
}
