package download

import "time"

// Giving the rest of a running request to other connections discards the bytes that are in flight when it reaches its new end: about a round
// trip's worth. At 100 ms and 400 Mbit/s that is 5 MB, a quarter of an ordinary image.

const (
	// A download may discard these shares of its blob.
	maxWaste, maxPricedWaste = 0.02, 0.004
	// A connection has left slow start if its rate has not grown by growthFactor for growthRounds round trips. BBR uses the same rule.
	growthFactor, growthRounds = 1.25, 3
	// peakDecay lets a few slow measurements pass before a connection counts as slower than it was.
	peakDecay = 0.9
)

// waste estimates what cutting a request short costs.
type waste struct {
	peak      float64   // the recent top rate of one connection, in bytes per second
	grew      time.Time // when that last rose markedly
	discarded float64   // bytes, by earlier cuts
}

// observe records a measurement of the rate of one connection.
func (w *waste) observe(rate float64) {
	if rate > growthFactor*w.peak {
		w.grew = time.Now()
	}
	w.peak = max(rate, peakDecay*w.peak)
}

// isInSlowStart reports whether the rate is still growing, so that it says little about the connection's limit.
func (p *plan) isInSlowStart() bool { return time.Since(p.waste.grew) < growthRounds*p.link.RoundTrip }

func (p *plan) inFlight() float64 { return p.waste.peak * p.link.RoundTrip.Seconds() }

// mayCut reports whether the download can afford to cut a request short.
func (p *plan) mayCut() bool {
	share := maxWaste
	if p.link.IsPriced {
		share = maxPricedWaste
	}
	return p.waste.discarded+p.inFlight() <= share*float64(p.size)
}

// pricedPart returns how much a single connection requests at a time on a priced link, so that others can still join without a cut. Each
// part lasts long enough for the round trip between two of them not to matter.
func (p *plan) pricedPart() int64 {
	return max(p.size/int64(p.speed.limit), int64(worthwhileRounds*p.inFlight()), minPiece)
}
