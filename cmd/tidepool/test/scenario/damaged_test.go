package scenario

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestDamagedAfterVerification damages a file after it was verified. The first client receives wrong bytes, notices
// that and asks again. From then on all clients must receive the correct bytes.
func TestDamagedAfterVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := origintest.New()
		blob := o.PutBlob(repo, origintest.Synthetic(1, 3<<20))
		w := inBubble(t, o)
		path := blobPath(blob.Digest())
		w.get(path).brings(t, blob)
		w.settled()
		flip(t, w, []*origintest.Content{blob})
		time.Sleep(time.Hour)
		w.get(path) // nothing tells yet that it is wrong
		for range 3 {
			w.get(path).brings(t, blob)
		}
		w.settled()
		w.keepsOnlyTruth()
		if n := w.store.Stats().Corrupt; n != 1 {
			t.Errorf("%d damaged files found, want 1", n)
		}
	})
}
