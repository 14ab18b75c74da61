package manage

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
)

func TestWhereUnpinned(t *testing.T) {
	const want = " on m2; replicas pinned by the rules of m9, which has left, are unpinned; it stays pinned by the rules of m1 (warm in the configuration)"
	if got := whereUnpinned(pins.UnpinnedImage{At: []string{"m2"}, Gone: []string{"m9"}, Rules: []string{"m1"}}); got != want {
		t.Error(got)
	}
}
