package proxy_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// A program serves a registry's images to clients, through a cache of its own.
func Example() {
	origin := origintest.New() // a registry for tests
	image := origin.PutImage("library/app", "1", origintest.Spec{})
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
	names := proxy.Names{Upstreams: map[string]proxy.Upstream{"docker.io": {Library: true}}, Default: "docker.io"}
	clients := httptest.NewServer(&proxy.Handler{Store: store, Names: names})
	defer clients.Close()

	res, err := http.Get(clients.URL + "/v2/app/manifests/1") // as a client does
	if err != nil {
		log.Fatal(err)
	}
	defer res.Body.Close()
	fmt.Println(res.Status, res.Header.Get("Docker-Content-Digest") == image.Top.Digest.String())
	// Output: 200 OK true
}

// A program hosts a registry, to which only its own host may push.
func ExamplePushes() {
	dir, _ := os.MkdirTemp("", "")
	defer os.RemoveAll(dir)
	ctx := context.Background()
	const registry = "apps.corp"

	source, err := upstream.New(nil, upstream.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer source.Close()
	store, err := cache.New(ctx, source, cache.Options{Dir: dir, Disk: 10 << 30, Hosted: func(name string) bool { return name == registry }})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	guard, err := access.NewGuard(access.GuardOptions{Rules: []access.Permission{
		{Who: []access.Who{"network:127.0.0.0/8"}, May: []access.Action{access.Pull, access.Push}},
	}})
	if err != nil {
		log.Fatal(err)
	}
	handler := &proxy.Handler{
		Store: store, Guard: guard, Names: proxy.Names{Upstreams: map[string]proxy.Upstream{registry: {}}, Default: registry},
		Pushes: &proxy.Pushes{
			Store: store, Hosted: []string{registry}, Takes: func(string) error { return nil }, Gaps: func(string) bool { return false },
		},
	}
	listener, err := proxy.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	server := proxy.Server(handler, nil)
	go func() { _ = server.Serve(listener) }()
	defer server.Close()

	layer := []byte("a layer")
	url := fmt.Sprintf("http://%s/v2/app/blobs/uploads/?digest=%s", listener.Addr(), content.Sum(layer))
	res, err := http.Post(url, "application/octet-stream", bytes.NewReader(layer))
	if err != nil {
		log.Fatal(err)
	}
	defer res.Body.Close()
	fmt.Println(res.Status)
	// Output: 201 Created
}
