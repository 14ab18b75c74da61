package hosted

import (
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// expired returns the names of the old tags, if all have one rule.
func expired(rule PushRule, tags []PushedTag, now time.Time) (names []content.Ref) {
	for _, t := range OldTags(tags, func(content.Ref) PushRule { return rule }, now) {
		names = append(names, t.Ref)
	}
	return names
}

func TestExpiredLeavesTheNewestTags(t *testing.T) {
	now := time.Now()
	older, newer := content.Ref{Tag: "v1"}, content.Ref{Tag: "v2"}
	tags := []PushedTag{{Ref: older, At: now.Add(-time.Hour)}, {Ref: newer, At: now}}
	if got := expired(PushRule{Newest: 1}, tags, now); !slices.Equal(got, []content.Ref{older}) {
		t.Errorf("expired: %v, want only %v", got, older)
	}
}
