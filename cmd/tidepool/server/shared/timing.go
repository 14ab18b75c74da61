package shared

import (
	"cmp"
	"time"
)

// Timing has the timeouts and intervals that tests change: on a busy host they wait longer for members, and over simulated weeks they
// do periodic work less often.
type Timing struct {
	MemberTimeout time.Duration // for other members to respond; the commands wait for twice the default
	StartTimeout  time.Duration // for the other members' lists, when a member starts
	MinTimeout    time.Duration // see cluster.Remotes.MinTimeout
	RoundEvery    time.Duration // between exchanges of a list with one member, even if nothing has changed
	FilesEvery    time.Duration // between checks of the files of users and tokens for new revocations
	StateEvery    time.Duration // between saves of a changing state, and so how much of it a crash loses
}

// WithDefaults returns t with the default in place of each zero.
func (t Timing) WithDefaults() Timing {
	t.MemberTimeout = cmp.Or(t.MemberTimeout, 2500*time.Millisecond)
	t.StartTimeout = cmp.Or(t.StartTimeout, 3*time.Second)
	t.RoundEvery = cmp.Or(t.RoundEvery, 30*time.Second)
	t.FilesEvery = cmp.Or(t.FilesEvery, max(time.Second, t.RoundEvery/30))
	t.StateEvery = cmp.Or(t.StateEvery, 10*time.Second)
	return t
}
