package scenario

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestFailures checks that a failed request can be explained by its ID, and that only the last ones are kept.
func TestFailures(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "failures", func(t *testing.T) {
		w := inBubble(t, origintest.New())
		failures := func(query string) (doc reports.Failures) {
			t.Helper()
			a := w.admin("/api/v1/failures" + query)
			if err := json.Unmarshal(a.body, &doc); err != nil {
				t.Fatalf("%v: %v", a, err)
			}
			return doc
		}
		a := w.get("/v2/library/none/manifests/1", as("ann")...)
		one := failures("?request=" + a.header.Get("X-Request-Id")).Failures
		if len(one) != 1 || one[0].Status != 404 || one[0].Image != "docker.io/library/none:1" || !strings.Contains(one[0].Reason, "hub.test answered 404") ||
			strings.Contains(fmt.Sprint(one[0]), "pass of ann") {
			t.Errorf("%+v", one)
		}
		const maxFailures = 1000
		for i := range maxFailures + 5 {
			w.get(fmt.Sprintf("/v2/library/none/tags/%d", i)) // an address that nobody serves
		}
		all := failures("").Failures
		if len(all) != maxFailures || !strings.HasSuffix(all[0].Image, "/1004") || !strings.HasSuffix(all[maxFailures-1].Image, "/5") {
			t.Errorf("%d failures, from %s to %s", len(all), all[0].Image, all[len(all)-1].Image)
		}
		w.get("/v2/").is(t, 200)
		if got := failures("?request=nothing").Failures; len(got) != 0 {
			t.Errorf("%+v", got)
		}
	})
}

// crane and BuildKit ask for a tag before they push it.
func TestProbeBeforeAPushIsNoFailure(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "push", func(t *testing.T) {
		w := startRemovalSite(t, removalSetups["disk"]).members[0]
		w.head(at(pushedA, "1")).is(t, 404)
		w.head(at(pushedA, "never")).is(t, 404)
		w.image(pushedA, "1", "layer")
		if got := docOf[reports.Failures](t, w, "/api/v1/failures").Failures; len(got) != 1 || got[0].Image != pushedA+":never" {
			t.Errorf("the failures are %+v, want only the tag that was not pushed", got)
		}
	})
}
