package deployed

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func TestRecalledPushRollsBackWithoutTheMemberThatAcceptedIt(t *testing.T) {
	withCluster(t, 3, 1, func(h *history) {
		var good, bad []*storedImage
		for i := range 12 { // so that every member accepts some in each kind of registry
			repo := fmt.Sprint([]string{public, Hosted}[i%2], "/team/app", i)
			good = append(good, h.newImage(repo, publicBase))
			bad = append(bad, h.newImage(repo, publicBase))
			bad[i].tag = good[i].tag
			h.upload(h.member(i), good[i])
			h.upload(h.member(i), bad[i])
		}
		h.Network.Power(h.Members[0].Host, false) // so that it hands nothing over
		h.Stop(h.Members[0])
		time.Sleep(settleTime)
		for i, img := range bad {
			h.order("/api/v1/recall", fmt.Sprintf(`{"images":["%s@%s"],"because":"a test"}`, img.repo, content.Sum(img.manifest)))
			h.observe(h.reads(good[i])[0])
		}
		h.Network.Power(h.Members[0].Host, true)
		h.Start(h.Members[0])
		time.Sleep(settleTime)
		for _, img := range good {
			h.observe(h.reads(img)[0])
		}
		for _, o := range h.seen {
			if o.status != http.StatusOK {
				h.T.Errorf("%v, want the image that the tag had before", o)
			}
		}
	})
}
