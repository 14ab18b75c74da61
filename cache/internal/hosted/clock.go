package hosted

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// Retention deletes by the wall clock, which may be wrong by years after a dead battery or a typo. So the store remembers what time it
// should be. After a large jump it deletes nothing by age until the clock is back, or has kept its new time for long. It cannot tell a
// jump from a long power-off, but waiting costs only disk space.

const (
	clockFile = "clock"
	// MaxJump is longer than a weekend without power. jumpWait is long enough for somebody to read the warning.
	MaxJump, jumpWait = 3 * 24 * time.Hour, 3 * 24 * time.Hour
)

// clockState is the content of clockFile.
type clockState struct {
	Trusted time.Time `json:"trusted"`         // what time it is by the clock before the jump
	Seen    time.Time `json:"seen"`            // what the wall clock said
	Jumped  time.Time `json:"jumped,omitzero"` // what it said right after the last jump; zero: it is trusted
}

// clock watches the wall clock.
type clock struct {
	disk *disk.Store
	wall func() time.Time

	mu    sync.Mutex
	state clockState
	at    time.Time // of state, by the monotonic clock
}

func openClock(d *disk.Store, wall func() time.Time) *clock {
	c := &clock{disk: d, wall: wall, at: time.Now()}
	text, err := d.ReadFile(d.In(clockFile), 1<<10)
	if err != nil || json.Unmarshal(text, &c.state) != nil {
		c.state = clockState{}
	}
	return c
}

// read compares the wall clock with the time that has passed, and returns the new state.
func (c *clock) read() clockState {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, passed, was := c.wall().Round(0), time.Since(c.at), c.state
	s := clockState{Trusted: was.Trusted.Add(passed), Seen: now, Jumped: was.Jumped}
	switch {
	case was.Trusted.IsZero(), now.Sub(s.Trusted).Abs() <= MaxJump:
		s.Jumped = time.Time{}
	case s.Jumped.IsZero(), now.Sub(was.Seen.Add(passed)).Abs() > MaxJump:
		s.Jumped = now
		c.disk.Log.Warn("the clock has jumped", zap.Error(s.doubt()))
	case now.Sub(s.Jumped) >= jumpWait:
		s.Jumped = time.Time{}
	}
	if s.Jumped.IsZero() {
		s.Trusted = now
	}
	c.state, c.at = s, c.at.Add(passed)
	return s
}

func (s clockState) doubt() error {
	if s.Jumped.IsZero() {
		return nil
	}
	return fmt.Errorf("the clock says %s, but tidepool last ran at about %s: retention is paused until %s; "+
		"correct the clock if it is wrong", s.Seen.UTC().Format(time.DateOnly), s.Trusted.UTC().Format(time.DateOnly),
		s.Jumped.Add(jumpWait).UTC().Format(time.RFC3339))
}

// stamp returns the time for a new entry. While the clock is far behind, that is the trusted time: otherwise the entry would look
// ancient once the clock is corrected.
func (c *clock) stamp() time.Time {
	s := c.read()
	return system.Later(s.Seen, s.Trusted)
}

// acceptJumpForward is for the first pin of an empty store. Nothing can expire early because of such a jump, which was most likely a long
// power-off, so it is no reason to pause retention or to warn.
func (c *clock) acceptJumpForward() {
	if s := c.read(); s.Seen.After(s.Trusted) {
		c.mu.Lock()
		c.state = clockState{}
		c.mu.Unlock()
	}
}

// save records the time for the next start.
func (c *clock) save() {
	text, err := json.Marshal(c.read())
	if err == nil {
		err = c.disk.ReplaceFile(c.disk.In(clockFile), text)
	}
	if err != nil {
		c.disk.Log.Debug("cannot record the time", zap.Error(err))
	}
}

// IsClockTrusted reports whether the clock has not jumped lately.
func (s *Pins) IsClockTrusted() bool { return s.clock.read().Jumped.IsZero() }

// EarliestNow returns the time by which to delete: the earlier of the two that are possible while the clock is in doubt.
func (s *Pins) EarliestNow() time.Time {
	state := s.clock.read()
	if state.Seen.Before(state.Trusted) {
		return state.Seen
	}
	return state.Trusted
}

// LatestNow returns the time at which to record a use: the later of the two.
func (s *Pins) LatestNow() time.Time { return s.clock.stamp() }

// ClockDoubt returns an error while retention waits because the clock has jumped.
func (s *Pins) ClockDoubt() error {
	if s.Empty() {
		return nil
	}
	if err := s.clock.read().doubt(); err != nil && (s.anyOf(PushOwner) || s.anyOf(UnusedOwner)) {
		return err
	}
	return nil
}
