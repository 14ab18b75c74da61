package content

import (
	"slices"
	"time"
)

// Publicity says which stored content of a repository is public, at a registry that is accessed with credentials. Records do not say how
// their content was fetched, only when. So a public repository has a list of the periods in which the credentials may have fetched
// something that anonymous clients would not have got.
//
// For example, anonymous requests fail from 10:00 to 11:00, and a user pulls a new image at 10:15. That begins an unproven period. What was
// confirmed before 10:15 stays public. The new image becomes public when an anonymous request confirms it again, at 11:00 or later.
type Publicity struct {
	IsPublic  bool      // at least some of the repository is
	CheckedAt time.Time // when the registry last allowed anonymous pulls from it
	Unproven  []Period  // must not be changed
}

// Period is the time from From up to Until. A zero Until means that it has not ended.
type Period struct{ From, Until time.Time }

func (p Period) contains(t time.Time) bool {
	return !t.Before(p.From) && (p.Until.IsZero() || t.Before(p.Until))
}

// At reports whether content is public that the registry has confirmed at a time.
func (p Publicity) At(confirmed time.Time) bool {
	return p.IsPublic && !slices.ContainsFunc(p.Unproven, func(x Period) bool { return x.contains(confirmed) })
}

// InDoubt reports whether an unproven period is still running.
func (p Publicity) InDoubt() bool {
	return slices.ContainsFunc(p.Unproven, func(x Period) bool { return x.Until.IsZero() })
}

// Latest returns the later of two confirmations, unless only the earlier one shows that their content is public.
func (p Publicity) Latest(a, b time.Time) time.Time {
	if b.After(a) {
		a, b = b, a
	}
	if !b.IsZero() && p.At(b) && !p.At(a) {
		return b
	}
	return a
}

// DateAsPublic returns the time under which to record content that is known to be public: t, or else one beside the unproven periods.
func (p Publicity) DateAsPublic(t time.Time) time.Time {
	goesBack := false
	for range p.Unproven {
		for _, x := range p.Unproven {
			switch {
			case !x.contains(t):
			case !goesBack && !x.Until.IsZero():
				t = x.Until
			case !x.From.IsZero():
				t, goesBack = x.From.Add(-1), true
			}
		}
	}
	return t
}

// Origin says whether stored content is what its registry serves to everyone.
type Origin uint8

const (
	PublicOrigin   Origin = iota // it is, or the registry is accessed without credentials
	UnprovenOrigin               // only the credentials are known to have got it
	PushedOrigin                 // it was pushed or imported, and the registry is not known to have it
)
