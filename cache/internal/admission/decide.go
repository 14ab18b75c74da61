package admission

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Facts is everything that decides which image a tag resolves to.
type Facts struct {
	// Candidates are the tag's images in order of preference. They include Named and Newest, and may have a digest twice.
	Candidates []Candidate
	Named      content.Digest // by the registry, or by the member that owns the tag
	Newest     content.Digest // that the tag is known to have had; usually Named
	From       time.Time      // when the quarantine of Newest ends; zero: when it is admitted
	Scan       string         // a scanner's last report about Newest, for messages
}

// Candidate is an image that a tag has, or had.
type Candidate struct {
	Digest                      content.Digest
	Age                         Standing
	Recall, Manifest, Signature Finding
	RecalledFor                 string
	WasServed                   bool // before another image was admitted
}

// Standing is what a rule's age means for a candidate.
type Standing uint8

// The standings.
const (
	Quarantined Standing = iota
	OldEnough            // or the rule has no age
	Admitted             // too new, but an operator or a scanner has admitted it
	LastResort           // too new, but the rule serves it if the tag has nothing older
)

// Finding is the result of a check. Checks can cost requests, so they are made only when Decide asks for them.
type Finding uint8

// The findings.
const (
	Unchecked Finding = iota
	Passed
	Failed
	Undetermined // the registry did not respond
)

// Check names a Finding of a Candidate.
type Check uint8

// The checks.
const (
	CheckRecall Check = iota + 1
	CheckManifest
	CheckSignature
)

// Obstacle is why a candidate is not served; zero: it is.
type Obstacle uint8

// The obstacles.
const (
	Recalled Obstacle = iota + 1
	TooNew
	Deleted
	Unavailable
	Unsigned
)

// Decision is the result of Decide.
type Decision struct {
	Index    int             // of the candidate that is served, or that Needs or Obstacle is about
	Needs    Check           // make this check and call Decide again; zero: the decision is final
	Obstacle Obstacle        // why the pull fails; zero: it does not
	Reason   *content.Reason // why the candidate takes the place of the newest image; nil: it is the newest
}

// examine makes the checks in the order of the table in docs/new-images.md. It returns the first obstacle, or the first missing finding.
func (c Candidate) examine() (Obstacle, Check) {
	switch {
	case c.Recall == Unchecked:
		return 0, CheckRecall
	case c.Recall == Failed:
		return Recalled, 0
	case c.Age == Quarantined:
		return TooNew, 0
	case c.Manifest == Unchecked:
		return 0, CheckManifest
	case c.Manifest == Failed:
		return Deleted, 0
	case c.Manifest == Undetermined:
		return Unavailable, 0
	case c.Signature == Unchecked:
		return 0, CheckSignature
	case c.Signature == Failed:
		return Unsigned, 0
	case c.Signature == Undetermined:
		return Unavailable, 0
	}
	return 0, 0
}

// Decide returns the first candidate that passes all checks. One that is unsigned or unavailable fails the pull, because silently serving
// an earlier image would hide a broken release. The exceptions are those where an operator's command has brought that candidate up, since
// neither an admission nor a recall may take down a tag that has a good image.
func Decide(f Facts) Decision {
	var afterRecall, admitted Decision // the first failure of each kind that was passed over
	hasPassedRecall := false
	isAdmittedUnavailable := false
	for i, c := range f.Candidates {
		isUnreleased := !c.WasServed && c.Recall != Failed
		mayEndQuarantine := afterRecall.Obstacle != 0 || isAdmittedUnavailable && isUnreleased
		if c.Age == LastResort && mayEndQuarantine { // a failure that may be temporary must not do that
			continue
		}
		obstacle, needs := c.examine()
		d := Decision{Index: i, Needs: needs, Obstacle: obstacle}
		switch {
		case needs != 0:
			return d
		case obstacle == 0:
			return f.explain(d)
		case obstacle == Recalled:
			hasPassedRecall = true
		case obstacle == TooNew, obstacle == Deleted:
		case c.Age == Admitted:
			admitted = cmp.Or(admitted, d)
			isAdmittedUnavailable = isAdmittedUnavailable || obstacle == Unavailable
		case hasPassedRecall:
			afterRecall = cmp.Or(afterRecall, d)
		default:
			return f.explain(d)
		}
	}
	named := f.IndexOf(f.Named)
	if f.Candidates[named].Recall == Failed {
		return Decision{Index: named, Obstacle: Recalled}
	}
	return f.explain(cmp.Or(afterRecall, admitted, Decision{Index: named, Obstacle: TooNew}))
}

// IndexOf returns the position of the first candidate with a digest, or -1.
func (f Facts) IndexOf(d content.Digest) int {
	return slices.IndexFunc(f.Candidates, func(c Candidate) bool { return c.Digest == d })
}

// explain adds why a decision is not about the newest image.
func (f Facts) explain(d Decision) Decision {
	if f.Candidates[d.Index].Digest == f.Newest {
		return d
	}
	newest := f.Candidates[f.IndexOf(f.Newest)]
	switch obstacle, _ := newest.examine(); obstacle {
	case Recalled:
		d.Reason = &content.Reason{Cause: content.NewerRecalled, Detail: newest.RecalledFor}
	case Unsigned:
		d.Reason = &content.Reason{Cause: content.NewerUnsigned}
	case Unavailable:
		d.Reason = &content.Reason{Cause: content.NewerUnavailable}
	default:
		d.Reason = &content.Reason{Cause: content.NewerWaits, Time: f.From, Detail: f.Scan}
	}
	d.Reason.Newest = f.Newest
	return d
}
