package scenario

import (
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

type trafficSums struct{ Requests, Hits, Misses, Errors, Rejected int }

// trafficOf adds up the steps of a period.
func trafficOf(t *testing.T, w *pool, period string) (sum trafficSums) {
	t.Helper()
	for _, p := range docOf[struct{ Points []trafficSums }](t, w, "/api/v1/traffic?period="+period).Points {
		sum = trafficSums{sum.Requests + p.Requests, sum.Hits + p.Hits, sum.Misses + p.Misses, sum.Errors + p.Errors, sum.Rejected + p.Rejected}
	}
	return sum
}

// TestTrafficHistory checks that each kind of response is counted, survives restarts, and leaves each period when that has passed.
func TestTrafficHistory(t *testing.T) {
	t.Parallel()
	bubble(t, "a month", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		layer, config := img.Variants[0].Layers[0].Digest, img.Variants[0].Config.Digest
		o.When(origintest.Of(layer)).Delay(3 * time.Second)
		o.When(origintest.Of(config)).Status(http.StatusInternalServerError)
		w := inBubble(t, o)
		for _, path := range []string{blobPath(layer), blobPath(layer), blobPath(layer), manifestPath("typo"), blobPath(config), "/v2/"} {
			w.get(path)
		}
		type slowRequest struct {
			Source    string
			FirstByte float64 `json:"first_byte_s"`
		}
		if slow := docOf[struct{ Requests []slowRequest }](t, w, "/api/v1/slow").Requests; len(slow) != 1 || slow[0].Source != "upstream" ||
			slow[0].FirstByte < 3 {
			t.Errorf("the slow requests are %+v, want the one that waited 3 s for the upstream", slow)
		}
		all, periods := trafficSums{Requests: 5, Hits: 2, Misses: 1, Errors: 1, Rejected: 1}, []string{"hour", "day", "month"}
		for passed, pause := range []time.Duration{0, time.Hour, 23 * time.Hour, 29 * 24 * time.Hour} {
			w.close()
			time.Sleep(pause)
			w.open()
			for n, period := range periods {
				want := all
				if n < passed {
					want = trafficSums{}
				}
				if got := trafficOf(t, w, period); got != want {
					t.Errorf("after %d periods, the last %s has %+v, want %+v", passed, period, got, want)
				}
			}
		}
	})
}
