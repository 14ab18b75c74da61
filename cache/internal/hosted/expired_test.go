package hosted

import (
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func TestExpiredLeavesTheNewestTags(t *testing.T) {
	now := time.Now()
	older, newer := content.Ref{Tag: "v1"}, content.Ref{Tag: "v2"}
	tags := []PushedTag{{Ref: older, At: now.Add(-time.Hour)}, {Ref: newer, At: now}}
	if got := (PushRule{Newest: 1}).Expired(tags, now); !slices.Equal(got, []content.Ref{older}) {
		t.Errorf("expired: %v, want only %v", got, older)
	}
}
