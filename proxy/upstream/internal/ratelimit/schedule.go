package ratelimit

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/timing"
)

// Rate is a number of requests that is never exceeded in any window. The zero Rate is no limit.
type Rate struct {
	Requests int
	Window   time.Duration
}

// MaxRequests is the largest Rate.Requests, because the time of each request in a window is remembered.
const MaxRequests = 100_000

// paddedWindow is slightly longer than the window. Requests take different times to arrive, so those of two windows could arrive in one.
func (r Rate) paddedWindow() time.Duration { return r.Window + min(time.Second, r.Window/20) }

// schedule computes when requests may be sent. A configured rate is enforced with a sliding window. Without one, the rate is learned from
// what the endpoint served before it responded with 429. It has neither a lock nor a clock.
type schedule struct {
	configured Rate        // this process's part
	sent       []time.Time // within its window, or else within the last minute
	optional   optionalBudget

	pausedUntil time.Time // nothing is sent before
	retryAfter  time.Time // the end of the pause, if the endpoint has stated it

	throttles     int           // 429s since a request last succeeded
	firstThrottle time.Time     // of the latest series
	lastThrottle  time.Time     // of any series
	lastPause     time.Duration // how long the previous series lasted
	trialUntil    time.Time     // after a pause, one request is sent alone until then
	succeeded     []time.Time

	learned   float64 // requests per second; 0: no rate was learned
	learnedAt time.Time
	steadyFor time.Duration
	nextDue   time.Time // at the learned rate
}

const (
	// A learned rate starts slightly below what the endpoint has served. If that is less than minLearnedRate, other hosts behind the same
	// address are using the limit, and slowing down further would only leave more to them.
	learnedFraction = 0.95
	minLearnedRate  = 1.0

	// It then stays the same for steadyPauses times the length of the last pause, within these bounds. Afterward it doubles in twice that time,
	// until it is forgotten.
	steadyPauses         = 10
	minSteady, maxSteady = 10 * time.Second, 5 * time.Minute

	// maxSamples is how many requests are remembered in order to measure a rate.
	maxSamples = 10_000
)

// next returns when a request may be sent that has a number of others ahead of it. Background work leaves a third of the rate to clients:
// see optional.go.
func (s *schedule) next(now time.Time, urgency content.Urgency, ahead int) time.Time {
	earliest, rate := s.pausedUntil, s.configured
	if s.configured.Requests == 0 {
		earliest = s.nextAtLearnedRate(now, ahead)
	}
	if urgency == content.Revalidation {
		rate = s.ceiling(now, scarceFor)
	}
	if rate.Requests == 0 {
		return earliest
	}
	if urgency != content.Interactive {
		rate.Requests -= rate.Requests / 3
	}
	return system.Later(earliest, s.timeOf(now, rate, len(s.sent)+ahead))
}

// timeOf returns when the ith request was or will be sent, counted from the oldest that is remembered. A future request follows one window
// after the request whose place it takes.
func (s *schedule) timeOf(now time.Time, rate Rate, i int) time.Time {
	switch {
	case i < 0:
		return time.Time{}
	case i < len(s.sent):
		return s.sent[i]
	}
	laterWindows := (i - len(s.sent)) / rate.Requests
	replaced := s.timeOf(now, rate, i-(laterWindows+1)*rate.Requests)
	return system.Later(now, replaced.Add(rate.paddedWindow())).Add(time.Duration(laterWindows) * rate.paddedWindow())
}

func (s *schedule) nextAtLearnedRate(now time.Time, ahead int) time.Time {
	earliest := system.Later(system.Later(now, s.pausedUntil), s.trialUntil)
	rate := s.learnedRate(now)
	if rate == 0 {
		return earliest
	}
	interval := time.Duration(float64(time.Second) / rate)
	burst := max(0, time.Second-interval) // After an idle period, a second's requests may go at once.
	return system.Later(earliest, s.nextDue.Add(time.Duration(ahead)*interval-burst))
}

// learnedRate returns requests per second, or 0 if there is no such limit.
func (s *schedule) learnedRate(now time.Time) float64 {
	growing := now.Sub(s.learnedAt) - s.steadyFor
	switch {
	case s.learned == 0 || growing <= 0:
		return s.learned
	case growing > 10*s.steadyFor:
		return 0
	}
	return s.learned * math.Exp2(float64(growing)/float64(2*s.steadyFor))
}

// isLimited reports whether requests may have to wait for each other.
func (s *schedule) isLimited(now time.Time) bool {
	return s.configured.Requests > 0 || s.learnedRate(now) > 0 || s.throttles > 0
}

func (s *schedule) recordSent(now time.Time) {
	s.sent = append(s.sent, now)
	if s.throttles > 0 {
		s.trialUntil = now.Add(timing.Short.First)
	}
	if rate := s.learnedRate(now); rate > 0 {
		s.nextDue = system.Later(s.nextDue, now).Add(time.Duration(float64(time.Second) / rate))
	}
}

// prune forgets the requests that have left the window.
func (s *schedule) prune(now time.Time) {
	window := cmp.Or(s.configured, Rate{Window: banWindow}).paddedWindow() + time.Second
	s.sent = since(s.sent, now.Add(-window))
	s.sent = s.sent[max(0, len(s.sent)-max(maxSamples, s.configured.Requests)):]
	s.optional.beyondHalf = since(s.optional.beyondHalf, now.Add(-window))
}

// since returns the end of a sorted list, from a time on.
func since(times []time.Time, from time.Time) []time.Time {
	i, _ := slices.BinarySearchFunc(times, from, time.Time.Compare)
	return times[i:]
}

func (s *schedule) recordSuccess(sent, now time.Time) {
	s.succeeded = append(s.succeeded[max(0, len(s.succeeded)+1-maxSamples):], now)
	if s.throttles > 0 && sent.After(s.lastThrottle) {
		s.throttles = 0
		s.lastPause = s.pausedUntil.Sub(s.firstThrottle)
		s.trialUntil = time.Time{}
	}
}

// recordThrottle starts a pause. Requests that were in flight together count as one.
func (s *schedule) recordThrottle(sent, retryAfter, now time.Time) {
	defer s.recordBan()
	if !sent.After(s.lastThrottle) {
		s.pausedUntil = system.Later(s.pausedUntil, retryAfter)
		s.retryAfter = system.Later(s.retryAfter, retryAfter)
		return
	}
	if s.throttles == 0 {
		s.learn(now)
		s.firstThrottle = now
		s.optional.sentBeforeThrottle = len(s.sent)
	}
	s.throttles++
	s.lastThrottle = now
	s.trialUntil = time.Time{}
	s.retryAfter = retryAfter
	s.pausedUntil = now.Add(s.pause(retryAfter, now))
}

// pause returns the time that the endpoint has asked for, plus jitter. If it states none, or keeps stating a very short one, the pause grows
// exponentially.
func (s *schedule) pause(retryAfter, now time.Time) time.Duration {
	wait := timing.Short.First
	if !retryAfter.IsZero() {
		wait = max(time.Millisecond, retryAfter.Sub(now))
	}
	if retryAfter.IsZero() || wait < timing.Short.First {
		wait = timing.Backoff{First: wait, Max: timing.Short.Max}.After(s.throttles)
	}
	return wait + rand.N(min(wait, timing.Short.Max)/10+1)
}

// learn measures what has succeeded since the previous series of 429s, if that was recent. A single 429 therefore sets no rate.
func (s *schedule) learn(now time.Time) {
	elapsed := now.Sub(s.firstThrottle)
	steady := min(max(minSteady, steadyPauses*s.lastPause), maxSteady)
	if s.firstThrottle.IsZero() || elapsed > 2*steady+time.Minute {
		return
	}
	span := min(max(time.Second, elapsed), steady)
	older, _ := slices.BinarySearchFunc(s.succeeded, now.Add(-span), time.Time.Compare)
	samples := len(s.succeeded) - older
	if samples == maxSamples { // Earlier ones were forgotten.
		span = max(time.Second, now.Sub(s.succeeded[0]))
	}
	s.learned = max(minLearnedRate, learnedFraction*float64(samples)/span.Seconds())
	s.learnedAt = now
	s.steadyFor = steady
}
