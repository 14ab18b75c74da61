package scenario

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestHandedOverLayerIsServedForAllItsRegistries(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	file := fmt.Sprintf("upstreams: {ghcr.io: {endpoints: [%q]}}", origintest.Serve(t, o).URL)
	all := membersWith(t, o, 2, map[string][]string{"drain": {"1m"}}, file)
	var blobs []origintest.Item
	for seed := range uint64(5) { // so that the leaving member owns some
		blobs = append(blobs, o.PutImage(repo, fmt.Sprint(seed), origintest.Spec{Seed: seed}).Blobs...)
	}
	pull := func(w *pool) {
		for _, b := range blobs {
			for _, registry := range []string{"docker.io", "ghcr.io"} {
				w.get(blobPath(b.Digest)+"?ns="+registry).brings(t, b.Content)
			}
		}
	}
	pull(all[0])
	o.When().Status(http.StatusServiceUnavailable)
	all[0].close()
	pull(all[1])
}
