package quota

import (
	"testing"
	"time"
)

func TestForecastOfPullLimit(t *testing.T) {
	began := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	at := func(minutes int) time.Time { return began.Add(time.Duration(minutes) * time.Minute) }
	for name, c := range map[string]struct {
		left []int64 // each ten minutes
		want time.Time
	}{
		"ten pulls in ten minutes":       {[]int64{100, 90, 80}, at(100)},
		"the last hour counts":           {[]int64{200, 200, 200, 200, 200, 200, 200, 170, 140, 110}, at(127)},
		"too few pulls":                  {[]int64{100, 99, 98}, time.Time{}},
		"so slow that new ones come":     {[]int64{100, 98, 95}, time.Time{}},
		"the registry granted new pulls": {[]int64{20, 10, 100, 90, 80}, at(120)},
		"one burst":                      {[]int64{100, 80, 80, 80}, time.Time{}},
		"one burst and a single pull":    {[]int64{100, 80, 79}, time.Time{}},
		"another burst after a pause":    {[]int64{100, 90, 90, 90, 90, 90, 90, 60}, time.Time{}},
		"none are left":                  {[]int64{20, 10, 0}, time.Time{}},
	} {
		var s forecast
		for i, left := range c.left {
			s.record(sample{at(10 * i), left})
		}
		last := sample{at(10 * (len(c.left) - 1)), c.left[len(c.left)-1]}
		if got := s.exhaustion(last, 6*time.Hour); got.Sub(c.want).Abs() > time.Minute {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestNoForecastFromOneBurst(t *testing.T) {
	var s forecast
	last := sample{time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), 200}
	for range 11 {
		last = sample{last.at.Add(8 * time.Second), last.remaining - 1}
		s.record(last)
	}
	if got := s.exhaustion(last, 6*time.Hour); !got.IsZero() {
		t.Errorf("ten pulls in 80 s: the limit runs out at %v, want no forecast", got)
	}
}
