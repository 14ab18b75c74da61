package quota

import "time"

// forecast predicts when an account runs out of pulls, from what it has spent in the last half hour to hour.
type forecast struct {
	start     sample // of the period that is extrapolated
	nextStart sample // replaces start once it is a forecastPeriod old
	lowest    sample // the first sample with the current count
	burst     sample // when spending began after a pause, and what was left burstLength later
}

const (
	forecastPeriod = 30 * time.Minute

	// A forecast needs at least this many pulls, over at least this time.
	minSpent, minElapsed = 5, time.Minute

	// Pulls within burstLength of the first one are one burst, such as a deployment, which says nothing about the following hours.
	burstLength = 5 * time.Minute
)

func (f *forecast) record(s sample) {
	isReplenished := s.remaining > f.nextStart.remaining
	switch {
	case f.start.at.IsZero() || isReplenished:
		*f = forecast{start: s, nextStart: s, lowest: s}
	case s.at.Sub(f.nextStart.at) >= forecastPeriod:
		f.start = f.nextStart
		f.nextStart = s
	}
	if s.remaining >= f.lowest.remaining {
		return
	}
	switch {
	case f.burst.at.IsZero() || s.at.Sub(f.lowest.at) >= forecastPeriod:
		f.burst = s
	case s.at.Sub(f.burst.at) < burstLength:
		f.burst.remaining = s.remaining
	}
	f.lowest = s
}

// exhaustion returns when no pulls are left at the recent pace, or zero if that is not within the window.
func (f *forecast) exhaustion(last sample, window time.Duration) time.Time {
	spent := f.start.remaining - last.remaining
	elapsed := last.at.Sub(f.start.at)
	isSustained := min(spent, f.burst.remaining-last.remaining) >= minSpent
	if !isSustained || elapsed < minElapsed || last.remaining == 0 {
		return time.Time{}
	}
	left := time.Duration(float64(elapsed) / float64(spent) * float64(last.remaining))
	if left > window {
		return time.Time{}
	}
	return last.at.Add(left)
}
