package scenario

import (
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestStatusSaysUntilWhenRetentionIsPaused(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n" +
			"push: {rules: [{on: apps.test/releases/**, immutable: true}, {on: apps.test/**, keep: 1h}]}"})
		wantPauses := func(want ...string) {
			t.Helper()
			var got []string
			for _, p := range docOf[health.Status](t, w, "/api/v1/status").Problems {
				if p.Kind == "retention-paused" {
					got = append(got, p.Details...)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("got the pauses %q, want %q", got, want)
			}
		}
		w.image("apps.test/team/app", "1", "old")
		wantPauses()
		w.restartWithoutMetadata()
		pause := "apps.test/**: until " + time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		time.Sleep(59 * time.Minute)
		wantPauses(pause)
		time.Sleep(2 * time.Minute)
		wantPauses()
	})
}
