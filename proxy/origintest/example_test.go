package origintest_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A registry fails once, and then serves an image.
func Example() {
	origin := origintest.New()
	origin.PutImage("library/app", "1", origintest.Spec{})
	origin.When(origintest.Manifest).Once().Status(http.StatusServiceUnavailable)

	for range 2 {
		request, response := httptest.NewRequest(http.MethodHead, "/v2/library/app/manifests/1", nil), httptest.NewRecorder()
		request.Header.Set("Accept", "application/vnd.oci.image.manifest.v1+json")
		origin.ServeHTTP(response, request)
		fmt.Println(response.Code)
	}
	// Output:
	// 503
	// 200
}

// A test gets a registry that truncates one layer of a multi-platform image.
func ExampleServe() {
	var t *testing.T // of the test
	origin := origintest.New()
	image := origin.PutImage("library/app", "latest", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	origin.When(origintest.Blob, origintest.GET).Once().CutAt(1 << 20)
	registry := origintest.Serve(t, origin)

	t.Log(registry.URL, "has", image.Top.Digest)
}
