package permission

import (
	"slices"
	"testing"
)

// allFacts yields every combination of facts that gather can return.
func allFacts(yield func(Facts) bool) {
	var f Facts
	flags := []*bool{
		&f.Hosted, &f.InBucket, &f.Private, &f.ByCaller, &f.NoneIsPrivate, &f.Pinned, &f.Kept, &f.OnDisk, &f.Proven, &f.Confirmed, &f.Current,
		&f.WithinLimits, &f.CallerAllowed, &f.MemberSaysDown, &f.MemberVouches,
	}
	for bits := range 1 << len(flags) {
		for i, flag := range flags {
			*flag = bits&(1<<i) != 0
		}
		for _, f.Saved = range []SavedGrant{NotSaved, NeedsHash, Valid} {
			if isReachable(f) && !yield(f) {
				return
			}
		}
	}
}

func isReachable(f Facts) bool {
	implies := func(a, b bool) bool { return !a || b }
	return !slices.Contains([]bool{
		implies(f.ByCaller, f.Private),
		implies(f.Current, f.Confirmed),
		implies(f.Kept, !f.Private),
		implies(!f.CallerAllowed || f.Saved != NotSaved || f.MemberVouches, f.ByCaller),
		implies(f.MemberVouches, f.MemberSaysDown),
		implies(f.WithinLimits, !f.ByCaller),
	}, false)
}

// TestDecideKeepsItsPromises checks what must hold for all facts, however the rows of Decide change.
func TestDecideKeepsItsPromises(t *testing.T) {
	for f := range allFacts {
		d := Decide(f)
		mayBeServed := d.Step == Serve || d.IfDown
		hasGrant := f.CallerAllowed || f.Saved == Valid || f.MemberVouches
		for promise, isBroken := range map[string]bool{
			"pinned content is served without a request":             f.Pinned && d.Step != Serve,
			"private content needs a confirmation in its repository": f.Private && !f.Confirmed && !f.Pinned && mayBeServed,
			"a caller needs a grant":                                 !hasGrant && !f.Pinned && !f.InBucket && mayBeServed,
			"a request is the last resort":                           f.Current && f.CallerAllowed && !f.Hosted && d.Step != Serve,
			"a refusal outlasts an outage":                           !f.ByCaller && !f.InBucket && !f.WithinLimits && !f.isGranted() && mayBeServed,
			"another registry's bytes need a proof":                  !f.Proven && !f.Confirmed && !f.Pinned && !f.NoneIsPrivate && mayBeServed,
		} {
			if isBroken {
				t.Fatalf("%s, but the decision is %+v for %+v", promise, d, f)
			}
		}
	}
}
