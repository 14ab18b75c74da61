package content

import (
	"slices"
	"strings"
	"testing"
)

func TestCompareTags(t *testing.T) {
	sorted := strings.Fields("-a 1-alpine 1 1.2.0-beta 1.2.0-rc.1 1.2.0-rc.10 1.2.0 1.2.3 1.10 2 10 2026-01-05 2026-01-10 2026-12 2026 " +
		"20260101 20260102 a a1 a2 a10 b v1.9 v1.10 v2")
	shuffled := slices.Clone(sorted)
	slices.Reverse(shuffled)
	slices.SortFunc(shuffled, CompareTags)
	if !slices.Equal(shuffled, sorted) {
		t.Errorf("%v\nwant %v", shuffled, sorted)
	}
	for _, a := range sorted {
		for _, b := range sorted {
			if CompareTags(a, b) != -CompareTags(b, a) || (CompareTags(a, b) == 0) != (a == b) {
				t.Errorf("%s and %s: %d and %d", a, b, CompareTags(a, b), CompareTags(b, a))
			}
		}
	}
}
