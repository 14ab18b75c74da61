package upstream_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http/httptest"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// A program resolves tags at a registry. Whatever the registry responds, errors are those of package content.
func Example() {
	origin := origintest.New() // a registry for tests
	origin.PutImage("library/app", "1", origintest.Spec{})
	registry := httptest.NewServer(origin)
	defer registry.Close()

	source, err := upstream.New([]upstream.Config{{Name: "docker.io", Endpoints: []string{registry.URL}}}, upstream.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer source.Close()

	for _, tag := range []string{"1", "2"} {
		ref := content.Ref{Registry: "docker.io", Repo: "library/app", Kind: content.KindManifest, Tag: tag}
		switch answer, err := source.Resolve(context.Background(), ref, content.Whole); {
		case errors.Is(err, content.ErrNotFound):
			fmt.Println(ref, "does not exist")
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(ref, "is", answer.MediaType)
		}
	}
	// Output:
	// docker.io/library/app:1 is application/vnd.oci.image.manifest.v1+json
	// docker.io/library/app:2 does not exist
}

// A program with credentials takes a registry offline, so that nothing is sent to it.
func ExampleRegistries_SetOffline() {
	source, err := upstream.New([]upstream.Config{
		{Name: "registry.corp", Credentials: []upstream.Credential{{Username: "ci", PasswordFile: "/run/secrets/ci"}}},
	}, upstream.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer source.Close()

	source.SetOffline("registry.corp", true)
	ref := content.Ref{Registry: "registry.corp", Repo: "app", Kind: content.KindManifest, Tag: "1"}
	if _, err := source.Open(context.Background(), ref, content.Whole); err != nil {
		fmt.Println(err, "after", source.Stats()[0].Requests, "requests")
	}
}
