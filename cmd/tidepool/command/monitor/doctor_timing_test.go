package monitor

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/activity"
)

func TestManyQuickResponsesAreNotSlow(t *testing.T) {
	for each, want := range map[float64]string{0.05: "None of this is slow", 0.8: "The upstream is slow"} {
		pull := PullTiming{Requests: 20, Phases: activity.Phases{FirstByte: 20 * each}}
		if got := pull.advice(); !strings.HasPrefix(got, want) {
			t.Errorf("20 responses after %v s each: got %q, want %q", each, got, want)
		}
	}
}
