package scenario

import (
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// With two replicas, the images in use survive the loss of a member during an outage, also those that only completion has fetched.
func TestOutageAndLostMember(t *testing.T) {
	testenv.NeedsLong(t)
	for lost := range 3 {
		t.Run(strconv.Itoa(lost), func(t *testing.T) {
			t.Parallel()
			o := origintest.New()
			all := membersOf(t, o, 3, "cluster: {replicas: 2}")
			images := map[string]*origintest.Image{}
			for i := range 6 {
				tag := strconv.Itoa(i)
				layers := slices.Repeat([]origintest.Layer{{Size: 1000, Form: origintest.Raw}}, 4)
				images[tag] = o.PutImage(repo, tag, origintest.Spec{Seed: uint64(i), Platforms: twoPlatforms, Layers: layers})
				all[i%3].resolvesTo(tag, images[tag], asRuntime...)
			}
			holders := func(part origintest.Item) (n int) {
				for _, w := range all {
					if w.store.Holds(part.Digest) {
						n++
					}
				}
				return n
			}
			isReplicated := func() bool {
				for _, image := range images {
					v := image.Variants[0]
					parts := append([]origintest.Item{image.Top, v.Manifest, v.Config}, v.Layers...)
					if slices.ContainsFunc(parts, func(part origintest.Item) bool { return holders(part) < 2 }) {
						return false
					}
				}
				return true
			}
			tick := time.NewTicker(250 * time.Millisecond)
			defer tick.Stop()
			for end := time.Now().Add(3 * time.Minute); all[0].survival() != "6 of 6" || !isReplicated(); <-tick.C {
				if time.Now().After(end) {
					t.Fatalf("%s images would survive, replicated: %t; want all, on two members each", all[0].survival(), isReplicated())
				}
			}
			o.When().Status(http.StatusServiceUnavailable)
			all[lost].close() // with drain: 0s it hands nothing over
			for _, w := range slices.Delete(all, lost, lost+1) {
				for tag, image := range images {
					w.runs(tag, image)
				}
			}
		})
	}
}
