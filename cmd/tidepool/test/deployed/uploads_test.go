package deployed

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// A client must not be able to strip the header that tells the owner whose upload it is.
func TestUploadsCountAgainstTheirClientAtEveryMember(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		c := &client{world: w, who: Developer, name: byPrefix(Hosted, "team/app"), headers: []string{"Connection", "Tidepool-Client"}}
		const limit = 2000
		for n := range limit + 1 {
			want := http.StatusAccepted
			if n == limit {
				want = http.StatusForbidden
			}
			if res := c.send(http.MethodPost, "/blobs/uploads/", "", nil); res.StatusCode != want {
				t.Fatalf("upload %d got %d, want %d", n+1, res.StatusCode, want)
			}
		}
	})
}
