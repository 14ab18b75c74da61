package scenario

import (
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestNamespaceHeader asks the listener for plain requests, and net/http alone. Answers from the registry, from memory and refusals all
// repeat ns as it was sent.
func TestNamespaceHeader(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: "aliases: [{from: old.test/**, to: docker.io/**}]"})
		l, err := w.plan.net.Listen("127.0.0.1:6000")
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = w.hook.Clients.Serve(l) }()
		for _, w.url = range []string{w.url, "http://127.0.0.1:6000"} {
			for path, status := range map[string]int{
				manifestPath("1"): 200, digestPath(img.Top.Digest): 200, blobPath(img.Blobs[0].Digest): 200, manifestPath("none"): 404,
				"/v2/" + repo + "/tags/list": 200, "/v2/" + repo + "/referrers/" + img.Top.Digest.String(): 200,
			} {
				for _, ns := range []string{"docker.io", "registry-1.docker.io", "old.test"} {
					for _, method := range []string{http.MethodGet, http.MethodHead} {
						a := w.do(method, path+"?ns="+ns)
						a.is(t, status)
						a.has(t, "OCI-Namespace", ns)
					}
				}
				w.get(path).has(t, "OCI-Namespace", "")
				w.get(path+"?ns=unknown.test%0d%0aX:y").has(t, "OCI-Namespace", "", "X", "")
			}
		}
	})
}
