package monitor

import (
	"strings"
	"testing"
)

func TestManyQuickResponsesAreNotSlow(t *testing.T) {
	for each, want := range map[float64]string{0.05: "None of this is slow", 0.8: "The upstream is slow"} {
		pull := PullTiming{Requests: 20, FirstByte: 20 * each}
		if got := pull.advice(); !strings.HasPrefix(got, want) {
			t.Errorf("20 responses after %v s each: got %q, want %q", each, got, want)
		}
	}
}
