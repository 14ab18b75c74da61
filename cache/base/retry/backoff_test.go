package retry

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDoubleWithinThePatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, last, tries := time.Now(), time.Now(), 0
		for n := range (Backoff{time.Second, 4 * time.Second}).TriesFor(t.Context(), time.Minute) {
			want := []time.Duration{0, time.Second, 2 * time.Second, 4 * time.Second}[min(n, 3)]
			if pause := time.Since(last); n != tries || pause < want/2 || pause > want*3/2 {
				t.Errorf("try %d has the number %d, and comes after %v, want about %v", tries, n, pause, want)
			}
			last = time.Now()
			tries++
		}
		if took := time.Since(began); took > time.Minute || took < 54*time.Second {
			t.Errorf("it gave up after %v, want within the last pause of a minute", took)
		}
	})
}

func TestFirstTryIsAlwaysMade(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	b := Backoff{time.Hour, time.Hour}
	for name, got := range map[string][]int{
		"without patience": slices.Collect(b.TriesFor(t.Context(), 0)),
		"after the end":    slices.Collect(b.Tries(ended)),
		"without pauses":   slices.Collect(After(t.Context(), slices.Values([]time.Duration{}))),
	} {
		if !slices.Equal(got, []int{0}) {
			t.Errorf("%s: the tries are %v, want one", name, got)
		}
	}
}
