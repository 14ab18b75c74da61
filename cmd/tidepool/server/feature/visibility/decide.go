package visibility

import (
	"slices"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// These are all the changes that a member makes to the standing of a repository. They count at once, and are saved in the background.

// renewEvery limits how often a confirmation renews a public verdict.
const renewEvery = time.Second

// decide adds the statements that follow from a repository's standing, and reports whether there were any.
func (v *verdicts) decide(repo content.Ref, next func(r *standing, now time.Time) []statement) bool {
	v.deciding.Lock()
	defer v.deciding.Unlock()
	isNew, _ := v.list.Merge(next(v.of(repo), v.now())...) // they are valid
	v.prune()
	return isNew
}

// open records that the registry allowed anonymous pulls at a time. That ends the unproven periods, but what they contain stays unproven.
func (v *verdicts) open(repo content.Ref, allowed time.Time) {
	v.decide(repo, func(r *standing, now time.Time) []statement {
		isLater := func(s statement) bool { return s.At.After(allowed) && !s.At.After(now) } // otherwise a clock is wrong
		running := slices.DeleteFunc(slices.Clone(r.periods), func(s statement) bool { return s.Undone })
		isRenewed := r.verdict.Value && len(running) == 0 && allowed.Sub(r.verdict.At).Abs() < renewEvery
		if isRenewed || isLater(r.verdict) || slices.ContainsFunc(running, isLater) {
			return nil
		}
		if r.isPrivate() { // 1.8.0 has recorded no period
			running = append(running, r.period(repo, time.Time{}, now))
		}
		changes := []statement{{Of: nameOf(repo), At: shared.Later(allowed, r.verdict.At), Value: true}}
		for _, s := range running {
			changes = append(changes, statement{Of: s.Of, At: shared.Later(now, s.At), Undone: true})
		}
		return changes
	})
}

// assumePublic gives a repository without a verdict the weakest one, on evidence that does not come from the registry itself.
func (v *verdicts) assumePublic(repo content.Ref) {
	v.decide(repo, func(r *standing, _ time.Time) []statement {
		if r.isKnown() {
			return nil
		}
		return []statement{{Of: nameOf(repo), At: longAgo, Value: true}}
	})
}

// close records that a repository is private. Nobody knows since when, so all that is stored of it becomes unproven.
func (v *verdicts) close(repo content.Ref) bool {
	return v.decide(repo, func(r *standing, now time.Time) (changes []statement) {
		if !r.isPrivate() {
			changes = append(changes, statement{Of: nameOf(repo), At: shared.Later(now, r.verdict.At)})
		}
		if !slices.Contains(r.publicity.Unproven, content.Period{}) {
			changes = append(changes, r.period(repo, time.Time{}, now))
		}
		return changes
	})
}

// doubt begins an unproven period at a time. For a repository that is not known to be public, it covers all earlier time.
func (v *verdicts) doubt(repo content.Ref, from time.Time) bool {
	return v.decide(repo, func(r *standing, now time.Time) []statement {
		if !r.publicity.IsPublic {
			from = time.Time{}
		}
		isCovered := func(p content.Period) bool { return p.Until.IsZero() && !p.From.After(from) }
		if r.isPrivate() || slices.ContainsFunc(r.publicity.Unproven, isCovered) {
			return nil
		}
		return []statement{r.period(repo, from, now), {Of: nameOf(repo), At: shared.Later(now, r.verdict.At), Undone: true}}
	})
}

func (v *verdicts) notePushes(repo content.Ref) {
	if !v.of(repo).hadPushes() {
		_, _ = v.list.Merge(statement{Of: nameOf(repo) + pushesSuffix, At: longAgo}) // the same at all members
	}
}

// period returns the statement that a period is running, which replaces an earlier one with the same beginning.
func (r *standing) period(repo content.Ref, from, now time.Time) statement {
	var nanos int64
	if !from.IsZero() {
		nanos = from.UnixNano()
	}
	s := statement{Of: nameOf(repo) + periodSuffix + strconv.FormatInt(nanos, 10), At: now.UTC()}
	if i := slices.IndexFunc(r.periods, func(other statement) bool { return other.Of == s.Of }); i >= 0 {
		s.At = shared.Later(now, r.periods[i].At)
	}
	return s
}
