package resolver

import (
	"maps"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
)

// reportWithheld records that a tag does not give what its registry names, and tells it once.
func (r *Resolver) reportWithheld(x HeldTag) {
	a := r.admissions
	a.mu.Lock()
	was := a.withheld[x.Ref]
	a.withheld[x.Ref] = x
	a.mu.Unlock()
	if !x.DryRun {
		r.keepAnswer(x.Ref, x.Served)
	}
	if was.Newest == x.Newest && was.Served == x.Served || !r.policy.Keeps(x.Ref) {
		return
	}
	r.log.Info("a new image is quarantined", zap.Stringer("image", x.Ref), zap.Stringer("newest", x.Newest), zap.Stringer("served", x.Served),
		zap.Time("until", x.From), zap.String("rule", x.Rule), zap.Bool("dry_run", x.DryRun))
	if r.o.Held != nil {
		r.o.Held(x)
	}
}

// endWithholding records that a tag gives what its registry names.
func (r *Resolver) endWithholding(tag Ref) {
	a := r.admissions
	a.mu.Lock()
	_, was := a.withheld[tag]
	delete(a.withheld, tag)
	a.mu.Unlock()
	if was {
		r.keepAnswer(tag, Digest{})
	}
}

// HeldTag returns what is known of a tag that does not give what its registry names; zero: it does. All members say the same.
func (r *Resolver) HeldTag(tag Ref) HeldTag {
	if x := r.waiting(tag, r.recalls.Current.Load()); x.Newest != x.Served {
		return x
	}
	return HeldTag{}
}

// ServedInstead implements tags.Rules.
func (r *Resolver) ServedInstead(tag Ref) Digest {
	if held := r.HeldTag(tag); !held.DryRun {
		return held.Served
	}
	return Digest{}
}

// waiting returns what a tag gives by the history alone; zero: no rule decides about it.
func (r *Resolver) waiting(tag Ref, recalled *recall.Set) HeldTag {
	rule, h := r.admitRule(tag), r.admissions.history
	if rule == nil || rule.Age == 0 {
		return HeldTag{}
	}
	choice := h.Choose(tag, rule.Rule, r.policy.Now())
	x := HeldTag{Ref: tag, Newest: choice.Newest, From: choice.From, Rule: rule.Name, DryRun: rule.DryRun}
	i := slices.IndexFunc(choice.Digests, func(d Digest) bool { return r.judgeDigest(recalled, tag, d) == nil })
	if i >= 0 {
		x.Served = choice.Digests[i]
	}
	if x.Served == x.Newest {
		return x
	}
	if _, isPushed := r.pins.Tag(tag); isPushed || i < 0 && !choice.Refuse || h.Of(tag.At(x.Newest)).Given && x.From.After(r.policy.Now()) {
		x.Served = x.Newest
	}
	return x
}

// WaitingTags returns HeldTag for all tags in use that have one, sorted by name.
func (r *Resolver) WaitingTags() (all []HeldTag) {
	now := r.policy.Now()
	for tag, last := range r.admissions.history.Names() {
		if r.tags.Vanished.Has(tag) || tag.Tag == "" || now.Sub(last) > inUse {
			continue
		}
		x := r.HeldTag(tag)
		isOverdue := !x.From.IsZero() && now.Sub(x.From) > askRuledEvery // its registry does not name it any more, or nobody asks
		if !x.Newest.IsZero() && !isOverdue {
			all = append(all, x)
		}
	}
	return sortedByName(all)
}

func sortedByName(all []HeldTag) []HeldTag {
	content.SortBy(all, func(a, b HeldTag) int { return strings.Compare(a.Ref.String(), b.Ref.String()) })
	return all
}

// HeldTags returns the tags that this member has held back when they were last asked for, sorted by name.
func (r *Resolver) HeldTags() []HeldTag {
	r.admissions.mu.Lock()
	defer r.admissions.mu.Unlock()
	return sortedByName(slices.Collect(maps.Values(r.admissions.withheld)))
}

// CountWithheld returns how many tags give an earlier digest than their registries name, and how many give none. Each is counted by one member.
func (r *Resolver) CountWithheld() (earlier, none int) {
	for _, x := range r.HeldTags() {
		switch {
		case x.DryRun || !r.policy.Keeps(x.Ref):
		case x.Served.IsZero():
			none++
		default:
			earlier++
		}
	}
	return earlier, none
}
