package twinsim

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The limits of docs/reference/behavior.md.
const (
	overdueAfter   = 15 * time.Second // A request treats work that has taken this long as failed, if it can then be served.
	verdictAfter   = 40 * time.Second // An overdue request and an unanswered probe show that a registry is down.
	trialTimeout   = 2 * time.Second  // for a request to a registry whose probes fail
	trialWait      = time.Second      // for the result of another request's trial
	connectTimeout = 5 * time.Second
	bucketWait     = 2 * time.Second
	wholeListWait  = 5 * time.Second
	requestTimeout = 5 * time.Minute

	diskStall     = 8 * time.Second  // of a write
	diskVerdict   = 25 * time.Second // until a disk is known to hang
	bucketSilence = time.Second      // if something else can be served
	bucketTimeout = 20 * time.Second
	deltaWait     = 3 * time.Second
	secretWait    = time.Second

	openPerObject = 2  // at one server: the first request and its repeat
	openRepeats   = 25 // at one server: eight each for blobs, documents and tokens, and a probe

	slack = time.Second
)

// comparison has both runs of a history.
type comparison struct {
	*history
	reference, twin *record
}

// pair is one step during the outage, with its outcome in both runs.
type pair struct {
	*history
	step
	reference, twin outcome
	isReported      bool // when the step began in the twin, all servers had noticed the fault
}

// violations returns the promises that were broken.
func (c comparison) violations() (all []string) {
	for i, s := range c.during {
		isReported := c.twin.reportedByAll > 0 && s.at > c.twin.reportedByAll
		p := pair{history: c.history, step: s, reference: c.reference.during[i], twin: c.twin.during[i], isReported: isReported}
		if problem := p.violation(); problem != "" {
			all = append(all, fmt.Sprintf("at %v, %v: %s", s.at, s, problem))
		}
	}
	all = append(all, c.checkLoad()...)
	if !c.fault.looksLikeANarrowLink() {
		all = slices.Concat(all, c.checkRun("the reference run", c.reference), c.checkRun("the twin", c.twin))
	}
	return all
}

// violation says how the twin was worse than the reference run, or returns "".
func (p pair) violation() string {
	if p.dripsBeforeAnythingIsStored() || p.waitsForTheDisk() {
		return ""
	}
	for _, a := range p.twin {
		if limit := p.failureLimit(); a.err != nil && a.longestWait > limit+slack {
			return fmt.Sprintf("the twin %v, want a failure within %v", a, limit)
		}
	}
	want := p.reference.last()
	got := p.twin.last()
	limit := p.answerLimit()
	if p.waitsInsteadOfFailing() || p.referenceMissedTheMove() {
		limit = p.failureLimit()
	}
	worksAsWell := got.err == nil && got.version >= want.version && (!got.isPartial || want.isPartial)
	wasLucky := p.referenceWasLucky() || p.referenceMissedTheMove()
	switch {
	case want.err != nil:
		return ""
	case (!worksAsWell || len(p.twin) > len(p.reference)) && wasLucky:
		return ""
	case got.err != nil, got.isPartial && !want.isPartial:
		return fmt.Sprintf("the twin %v, want it to work as in the reference run", got)
	case len(p.twin) > len(p.reference) && !p.responseHadBegun():
		return fmt.Sprintf("the twin first %v, want it to work without a retry", p.twin[0])
	case got.version < want.version && !p.staleCopyStandsIn():
		return fmt.Sprintf("the twin got version %d, want at least version %d", got.version, want.version)
	case got.longestWait > want.longestWait+limit+slack:
		return fmt.Sprintf("the twin was %v, want at most %v more than in the reference run", got, limit)
	}
	return ""
}

func (c comparison) checkLoad() (problems []string) {
	servers := 1
	if c.setup.topology == cluster {
		servers = clusterSize
	}
	peak := c.twin.peak
	if limit := servers * openPerObject; peak.forOneObject > limit {
		problems = append(problems, fmt.Sprintf("%d requests for %s were open at once, want at most %d", peak.forOneObject, peak.object, limit))
	}
	if limit := servers * openRepeats; peak.repeats > limit {
		problems = append(problems, fmt.Sprintf("%d repeated requests were open at once, want at most %d", peak.repeats, limit))
	}
	return problems
}

// checkRun checks what both runs have to do: report the fault, and leave no trace of it.
func (c comparison) checkRun(name string, r *record) (problems []string) {
	hasNoFault := r == c.reference && c.fault.component == secretFiles
	if r.reported == 0 && !hasNoFault {
		problems = append(problems, fmt.Sprintf("in %s, health never changed, want it to report the fault", name))
	}
	for i, s := range c.after {
		a := r.after[i][0]
		isOutdated := s.wantsCurrent && a.version < a.due
		isComplete := a.err == nil && (!a.isPartial || s.operation == why) // why does not fetch an uncached image to find its digest.
		if !isComplete || isOutdated || a.longestWait > slack {
			problems = append(problems, fmt.Sprintf("in %s, %v after the recovery, %v: %v, want a prompt and current result",
				name, (s.at-c.length).Round(time.Second), s, a))
		}
	}
	if len(r.stillReports) > 0 {
		problems = append(problems, fmt.Sprintf("in %s, health still reports %q, want it to notice the recovery", name, r.stillReports))
	}
	return problems
}

// String tells the history, with the outcomes of both runs.
func (c comparison) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%+v\nBefore the outage:\n", c.setup)
	for _, m := range c.images {
		var names []string
		for _, s := range c.before {
			if s.image == m {
				names = append(names, s.name)
			}
		}
		fmt.Fprintf(&text, "  %+v: %s\n", m, strings.Join(names, "; "))
	}
	fmt.Fprintf(&text, "%v later, %v for %v:\n", c.pause, c.fault, c.length)
	for i, s := range c.during {
		fmt.Fprintf(&text, "  %v: %v, at entry %d\n", s.at, s, s.entry)
		if s.operation != moveTag {
			fmt.Fprintf(&text, "      reference: %v\n      twin:      %v\n", c.reference.during[i], c.twin.during[i])
		}
	}
	fmt.Fprintf(&text, "Health reported it after %v in the reference run, and after %v in the twin (0s: never).",
		c.reference.reported, c.twin.reported)
	return text.String()
}
