package feature

import (
	"maps"
	"slices"
	"strings"
)

// OfflineEnded returns a warning if a reload has ended offline mode, and "" otherwise.
func OfflineEnded(before, after *Live) string {
	wasOffline, were := before.Registries.Offline()
	isOffline, are := after.Registries.Offline()
	var ended []string
	for _, name := range slices.Sorted(maps.Keys(are)) {
		if were[name] && !are[name] {
			ended = append(ended, name)
		}
	}
	if wasOffline {
		ended = []string{"all upstreams"}
	}
	if isOffline || len(ended) == 0 {
		return ""
	}
	return "the reload has ended offline mode for " + strings.Join(ended, ", ") +
		": to stay offline, run tidepool offline on again, or set offline: true in the configuration"
}
