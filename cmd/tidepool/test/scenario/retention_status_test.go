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

func TestStatusSaysUntilWhenABucketsRetentionIsPaused(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startHostingSite(t, inBucket, fleetSetup{push: briefRule})
		w := s.members[0]
		isPaused := func() bool {
			problems := docOf[health.Status](t, w, "/api/v1/status").Problems
			return slices.ContainsFunc(problems, func(p health.Problem) bool { return p.Kind == string(health.RetentionPaused) })
		}
		w.image(ciRepo, "1", "old")
		if time.Sleep(2 * time.Minute); isPaused() {
			t.Error("retention is paused in a new bucket")
		}
		orFatal(t, s.storage.Delete(t.Context(), "pulls-since")) // 1.8.0 has none
		s.restart(false, w)
		if time.Sleep(3 * time.Minute); !isPaused() || !s.exists(ciRepo, "1") {
			t.Error("after the upgrade, retention is not paused")
		}
		if time.Sleep(2 * time.Minute); isPaused() || s.exists(ciRepo, "1") {
			t.Error("retention is still paused after the rule's period")
		}
	})
}
