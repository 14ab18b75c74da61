package scenario

import (
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestLocationForOllama checks that the response for a complete blob has a Location header, because ollama sends its
// range requests there and gives up without it.
func TestLocationForOllama(t *testing.T) {
	bubble(t, "blob", func(t *testing.T) {
		o := origintest.New()
		blob := o.PutBlob(repo, origintest.Synthetic(1, 1<<20))
		w := inBubble(t, o)
		for _, state := range []string{"cold", "warm"} {
			a := w.get(blobPath(blob.Digest()), "User-Agent", "ollama/0.13.0 (amd64 linux) Go/go1.24.1")
			a.brings(t, blob)
			a.has(t, "Location", blobPath(blob.Digest()))
			part := w.get(a.header.Get("Location"), "User-Agent", "ollama/0.13.0", "Range", "bytes=10-19")
			part.is(t, http.StatusPartialContent)
			if len(part.body) != 10 {
				t.Errorf("%s: %v", state, part)
			}
		}
	})
}
