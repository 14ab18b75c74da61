package inuse

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Reason says why an image in use would not survive an outage.
type Reason string

// The reasons.
const (
	Pending       Reason = "pending"
	CompletionOff Reason = "completion off"
	NoRoom        Reason = "no room"
	RateLimit     Reason = "rate limit"
	Lazy          Reason = "lazy loading"
	Unavailable   Reason = "upstream unavailable"
	Withdrawn     Reason = "withdrawn upstream"
	Blocked       Reason = "blocked"
	Moved         Reason = "tag moved"
	Expired       Reason = "expired"
	MemberSilent  Reason = "member unreachable"
	Denied        Reason = "access denied"
	Unconfigured  Reason = "registry not configured"
	CallerOnly    Reason = "caller credentials"
)

var advice = map[Reason]string{
	Pending:       "wait: its missing parts are about to be fetched",
	CompletionOff: "set in_use.complete: always, or run tidepool warm",
	NoRoom:        "or unpin or purge other images", // follows the disk's remedy
	RateLimit:     "wait until half of the pull rate limit is left, or configure credentials with a higher one",
	Lazy:          "run tidepool pin if it has to start without its registry",
	Unavailable:   "wait: it is retried at least every hour",
	Withdrawn:     "check the credentials, or move to another image",
	Blocked:       "see tidepool why",
	Moved:         "run tidepool warm, or set in_use.prefetch: true",
	Expired:       "raise stale_if_error under tags, or access_if_down of its upstream",
	MemberSilent:  "see tidepool ring",
	Denied:        "check the name, or give its upstream the credentials of the pull secret; then send the list again",
	Unconfigured:  "add its registry under upstreams and on the nodes; then send the list again",
	CallerOnly:    "give the upstream credentials of its own instead of access: caller; for public images, access_if_down is enough",
}

// Problem is a Reason with its circumstances. The zero value means that there is none.
type Problem struct {
	Reason Reason `json:"reason"`
	Detail string `json:"detail,omitempty"`

	// IsOfOnePart says that the registry has failed to send one blob, and may still send others. Only the result of an Order has it.
	IsOfOnePart bool `json:"one_part,omitempty"`
}

// ProblemOf classifies the error of a request.
func ProblemOf(err error) Problem {
	reason := Unavailable
	switch {
	case err == nil:
		return Problem{}
	case errors.Is(err, content.ErrRecalled), errors.Is(err, content.ErrNew), errors.Is(err, content.ErrUnsigned):
		reason = Blocked
	case errors.Is(err, content.ErrDenied):
		reason = Denied
	case errors.Is(err, content.ErrNotFound):
		reason = Withdrawn
	case errors.Is(err, content.ErrLimited):
		reason = RateLimit
	case errors.Is(err, content.ErrNoRoom):
		reason = NoRoom
	}
	return Problem{Reason: reason, Detail: content.OneLine(err.Error())}
}

// Report says how many images in use would survive an outage of their registries.
type Report struct {
	InUse   int            `json:"in_use"`
	Safe    int            `json:"safe"`
	Reasons map[Reason]int `json:"reasons,omitempty"` // how many of the others have each
	AtRisk  []Risk         `json:"at_risk,omitempty"` // the others, up to maxRisks, the most important first
	Silent  []string       `json:"silent,omitempty"`  // members whose images are missing from the numbers

	// The same for the images that are listed or in regular use.
	Important       int            `json:"important,omitempty"`
	ImportantAtRisk map[Reason]int `json:"important_at_risk,omitempty"`

	Redundant int `json:"redundant,omitempty"` // how many of the safe images also survive the loss of any one member
	// Evicted counts the occasional images that were used within evictionReportedFor, but have had to make room. InUse does not include them,
	// because nothing is done about them.
	Evicted int `json:"evicted,omitempty"`
}

// Risk is an image in use that a new node could not pull during an outage.
type Risk struct {
	Image string    `json:"image"`
	Used  time.Time `json:"last_use"`
	Use   string    `json:"use,omitempty"` // listed, regular or occasional
	Problem
	Advice string `json:"advice"`
}

const maxRisks = 100

const evictionReportedFor = 24 * time.Hour

// Add adds the report of another member.
func (r *Report) Add(other Report) {
	importance := map[string]int{listed.String(): 2, regular.String(): 1}
	risks := slices.Concat(r.AtRisk, other.AtRisk)
	slices.SortStableFunc(risks, func(a, b Risk) int {
		return cmp.Or(importance[b.Use]-importance[a.Use], b.Used.Compare(a.Used), cmp.Compare(a.Image, b.Image))
	})
	r.AtRisk = risks[:min(len(risks), maxRisks)]
	r.InUse += other.InUse
	r.Safe += other.Safe
	r.Redundant += other.Redundant
	r.Evicted += other.Evicted
	r.Reasons = sumOf(r.Reasons, other.Reasons)
	r.Important += other.Important
	r.ImportantAtRisk = sumOf(r.ImportantAtRisk, other.ImportantAtRisk)
}

func sumOf(all ...map[Reason]int) map[Reason]int {
	sum := map[Reason]int{}
	for _, counts := range all {
		for reason, n := range counts {
			sum[reason] += n
		}
	}
	return sum
}

func (r *Report) countEvicted(x *Record, now time.Time) {
	if now.Sub(x.Used) <= evictionReportedFor {
		r.Evicted++
	}
}

func (r *Report) count(x *Record, c class, problem Problem) {
	r.InUse++
	if c.isImportant() {
		r.Important++
	}
	if problem.Reason == "" {
		r.Safe++
		return
	}
	r.Reasons[problem.Reason]++
	if c.isImportant() {
		r.ImportantAtRisk[problem.Reason]++
	}
	r.AtRisk = append(r.AtRisk, Risk{x.Key(), x.Used, c.String(), problem, problem.advice()})
}

// advice returns what to do. For a blocked image it starts with the denial, without the image's name that precedes it.
func (p Problem) advice() string {
	if _, denial, ok := strings.Cut(p.Detail, ": "); ok && p.Reason == Blocked {
		return "pulls are denied (" + denial + "): " + advice[Blocked]
	}
	return advice[p.Reason]
}

// reporter evaluates which images would survive an outage (assess.go), and caches the result.
type reporter struct {
	*inspector
	recheck func(name Ref)              // has the tracker inspect an image again
	taskOf  func(name Ref) (task, bool) // what the completer knows about an incomplete image

	making merge.Group[string, Report] // by ring
	last   atomic.Pointer[datedReport]
}

type datedReport struct {
	Report
	at   time.Time
	took time.Duration
	ring string
}

// quickReport is how long a caller waits for a report. One that was made faster than cheapReport is never reused unasked.
const quickReport, cheapReport = time.Second, 100 * time.Millisecond

func (r *reporter) report(ctx context.Context, maxAge time.Duration) (report Report, ok bool) {
	last := r.last.Load()
	ring := r.ringID()
	if last != nil && last.ring != ring { // it has images that other members count now, or lacks some
		last = nil
	}
	if last != nil && last.took > cheapReport {
		maxAge = max(maxAge, min(pausesPerWork*last.took, 5*time.Minute))
	}
	if last != nil && time.Since(last.at) < maxAge {
		return last.Report, true
	}
	report, _, err := r.making.Do(ctx, ring, quickReport, func(ctx context.Context) (all Report, _ error) {
		began := time.Now()
		for _, x := range r.retired() {
			all.countEvicted(x, r.now())
		}
		for records := range slices.Chunk(r.reported(), imagesAtOnce) {
			all.Add(r.assess(ctx, records))
			if ctx.Err() != nil {
				return all, ctx.Err()
			}
		}
		for i, risk := range all.AtRisk {
			if risk.Reason == NoRoom {
				all.AtRisk[i].Advice = r.disk.Remedy() + ", " + risk.Advice
			}
		}
		r.last.Store(&datedReport{all, time.Now(), time.Since(began), ring})
		return all, nil
	})
	if err != nil && last != nil {
		return last.Report, true
	}
	return report, err == nil
}
