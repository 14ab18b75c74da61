package quota

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/timing"
)

const (
	// MaxWindow is the longest window that a limit can have.
	MaxWindow = 31 * 24 * time.Hour

	// MaxPulls is the largest limit. Anything more is as good as none, and could overflow.
	MaxPulls = 1e9
)

// Record is what a registry has reported about one account. Its JSON is part of a stored format, and of the messages between members.
type Record struct {
	Account   string    `json:"account,omitempty"` // in a message, its Hash
	Limit     int64     `json:"limit,omitempty"`   // both are 0 if the registry has reported no figures
	Remaining int64     `json:"remaining,omitempty"`
	Window    int64     `json:"window,omitempty"`   // in seconds
	Source    string    `json:"source,omitempty"`   // the address or account that the registry counts, in its own words
	Observed  time.Time `json:"said,omitzero"`      // when it reported the figures
	Blocked   time.Time `json:"blocked,omitzero"`   // it grants no pulls before this time
	Refused   time.Time `json:"refused,omitzero"`   // when it last refused one
	Refusals  int       `json:"refusals,omitempty"` // consecutive ones
}

func (r Record) window() time.Duration { return time.Duration(r.Window) * time.Second }

// Expiry returns when the record no longer restricts anything.
func (r Record) Expiry() time.Time { return system.Later(r.Blocked, r.Observed.Add(r.window())) }

// isCurrent reports whether the figures may still apply.
func (r Record) isCurrent(now time.Time) bool {
	return !r.Observed.IsZero() && now.Sub(r.Observed) < r.window()
}

// isKnown reports whether the registry is known to limit the account, even if the figures are out of date.
func (r Record) isKnown(now time.Time) bool {
	return now.Sub(system.Later(r.Observed, r.Blocked)) < MaxWindow
}

// hasPullsAfter reports whether the registry has reported remaining pulls after a refusal, which ends that refusal.
func (r Record) hasPullsAfter(refused time.Time) bool {
	return !refused.IsZero() && r.Remaining > 0 && r.Observed.After(refused)
}

// clamped limits another process's record to plausible values, because a file may be corrupt and a clock may be wrong.
func (r Record) clamped(now time.Time, maxBlock time.Duration) Record {
	r.Limit = min(max(0, r.Limit), MaxPulls)
	r.Remaining = min(max(0, r.Remaining), MaxPulls)
	r.Window = min(max(0, r.Window), int64(MaxWindow/time.Second))
	r.Refusals = max(0, r.Refusals)
	r.Blocked = timing.EndOfPause(r.Refused, r.Blocked, now, maxBlock)
	r.Observed = system.Earlier(r.Observed, now)
	r.Refused = system.Earlier(r.Refused, now)
	return r
}

// account is a Record together with the state of this process's requests.
type account struct {
	Record
	isRelayed bool // the figures come from another member or a central cache, so they are neither saved nor passed on
	isLow     bool // the reserve is reached, and that was logged

	resumesAt time.Time // what the registry itself has said with its last refusal; Blocked may be a guess

	// Pulls are numbered in the order in which they are sent, because their responses can overtake each other.
	lastSent      uint64
	sentAtReading uint64 // lastSent when Remaining was last reported
	inFlight      map[uint64]bool

	forecast   forecast
	bill       bill
	exemptions exemptions
}

// hasResumed reports whether the time has come at which the registry said that it would grant pulls again. The figures are older.
func (a *account) hasResumed(now time.Time) bool {
	return a.Remaining == 0 && a.resumesAt.After(a.Observed) && !now.Before(a.resumesAt)
}

// available returns how many pulls are left if the registry counts all that are in flight.
func (a *account) available() int64 { return max(0, a.Remaining-int64(len(a.inFlight))) }
