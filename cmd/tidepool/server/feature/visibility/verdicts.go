package visibility

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// statement is an entry of the shared list. For a repository NAME, there are three kinds:
//
//	NAME                 the verdict. Value: public, as of At. Undone: an unproven period has begun. Neither: private
//	NAME unproven FROM   a period since FROM, in nanoseconds, with 0 for all earlier time. Undone: it has ended, at At
//	NAME pushes          something was pushed to it
//
// 1.8.0 reads only the verdict, and takes an undone one for private.
type statement = shared.Statement[bool]

const (
	periodSuffix, pushesSuffix = " unproven ", " pushes"

	maxVerdicts = 100_000
	maxPeriods  = 16 // of one repository; the earliest are joined
)

// longAgo dates a verdict that any other replaces.
var longAgo = time.Unix(1, 0).UTC()

// lasting returns what goes into the bucket. Without rounding, each confirmation would be a write. Within a day, private wins.
func lasting(s statement) (statement, bool) {
	if !strings.Contains(s.Of, " ") && s.At.After(longAgo) {
		s.At = s.At.Truncate(24 * time.Hour)
	}
	return s, true
}

// standing has the statements about one repository. It is replaced, never changed.
type standing struct {
	verdict, pushes statement   // zero: none
	periods         []statement // the earliest first
	publicity       content.Publicity
	text            func() string // the statements, for other members
}

var unknown = &standing{text: func() string { return "" }}

func (r *standing) isKnown() bool   { return !r.verdict.At.IsZero() }
func (r *standing) isPrivate() bool { return r.isKnown() && !r.verdict.Value && !r.verdict.Undone }
func (r *standing) hadPushes() bool { return !r.pushes.At.IsZero() }

// with returns the standing after a statement has changed.
func (r *standing) with(s statement) *standing {
	next := &standing{verdict: r.verdict, pushes: r.pushes, periods: r.periods}
	switch {
	case strings.HasSuffix(s.Of, pushesSuffix):
		next.pushes = s
	case strings.Contains(s.Of, periodSuffix):
		next.periods = withPeriod(r.periods, s)
	default:
		next.verdict = s
	}
	next.publicity.IsPublic = next.verdict.Value || next.verdict.Undone && len(next.periods) > 0
	for _, s := range next.periods {
		period := periodOf(s)
		next.publicity.Unproven = append(next.publicity.Unproven, period)
		next.publicity.IsPublic = next.publicity.IsPublic && period != content.Period{}
	}
	if next.verdict.Value {
		next.publicity.CheckedAt = next.verdict.At
	}
	next.text = sync.OnceValue(next.encode)
	return next
}

func withPeriod(periods []statement, s statement) []statement {
	periods = append(slices.DeleteFunc(slices.Clone(periods), func(other statement) bool { return other.Of == s.Of }), s)
	slices.SortFunc(periods, func(a, b statement) int { return periodOf(a).From.Compare(periodOf(b).From) })
	if len(periods) > maxPeriods && periods[0].Undone && periods[1].Undone {
		periods[1] = periods[0].Merge(statement{Of: periods[0].Of, At: periods[1].At, Undone: true})
		return periods[1:]
	}
	return periods
}

func periodOf(s statement) (p content.Period) {
	_, from, _ := strings.Cut(s.Of, periodSuffix)
	if nanos, _ := strconv.ParseInt(from, 10, 64); nanos > 0 { // an unreadable one covers all earlier time
		p.From = time.Unix(0, nanos)
	}
	if s.Undone {
		p.Until = s.At
	}
	return p
}

func (r *standing) encode() string {
	all := slices.DeleteFunc(append([]statement{r.verdict, r.pushes}, r.periods...), func(s statement) bool { return s.At.IsZero() })
	text, _ := json.Marshal(all) // it has only texts and times
	return string(text)
}

// verdicts indexes the shared list by repository.
type verdicts struct {
	list       *keyed.List[statement]
	now        func() time.Time
	onUnproven func(repo content.Ref) // is called when a period has begun or ended

	deciding sync.Mutex // is held from reading a standing to adding the statements that follow from it

	mu        sync.RWMutex
	byRepo    map[repository]*standing
	privateIn map[repository]int // the number of private repositories, by namespace
	numKnown  int
}

type repository struct{ registry, path string }

func (r repository) ref() content.Ref {
	return content.Ref{Registry: r.registry, Repo: r.path}.Repository()
}

func (r repository) namespace() repository {
	r.path, _, _ = strings.Cut(r.path, "/")
	return r
}

func subjectOf(s statement) (r repository) {
	name, _, _ := strings.Cut(s.Of, " ")
	r.registry, r.path, _ = strings.Cut(name, "/")
	return r
}

// openVerdicts returns a usable result even with an error, which says what could not be read.
func openVerdicts(path string, now func() time.Time, onUnproven func(content.Ref)) (v *verdicts, err error) {
	v = &verdicts{now: now, onUnproven: onUnproven, byRepo: map[repository]*standing{}, privateIn: map[repository]int{}}
	v.list, err = keyed.Open(path, v.index)
	return v, err
}

func (v *verdicts) index(changed []statement) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, s := range changed {
		repo := subjectOf(s)
		v.replace(repo, v.lookUp(repo).with(s))
		if strings.Contains(s.Of, periodSuffix) {
			v.onUnproven(repo.ref())
		}
	}
}

// lookUp and replace require mu.
func (v *verdicts) lookUp(repo repository) *standing {
	if r := v.byRepo[repo]; r != nil {
		return r
	}
	return unknown
}

func (v *verdicts) replace(repo repository, next *standing) {
	count := func(r *standing, n int) {
		if r.isKnown() {
			v.numKnown += n
		}
		if r.isPrivate() {
			if v.privateIn[repo.namespace()] += n; v.privateIn[repo.namespace()] == 0 {
				delete(v.privateIn, repo.namespace())
			}
		}
	}
	count(v.lookUp(repo), -1)
	count(next, 1)
	if v.byRepo[repo] = next; next == unknown {
		delete(v.byRepo, repo)
	}
}

func (v *verdicts) of(repo content.Ref) *standing {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.lookUp(repository{repo.Registry, repo.Repo})
}

// hasPrivateSibling reports whether a repository's namespace has a private one.
func (v *verdicts) hasPrivateSibling(repo content.Ref) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.privateIn[repository{repo.Registry, repo.Repo}.namespace()] > 0
}

// matching returns the repositories of a registry whose standing passes a test.
func (v *verdicts) matching(registry string, test func(*standing) bool) (repos []content.Ref) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for repo, r := range v.byRepo {
		if repo.registry == registry && test(r) {
			repos = append(repos, repo.ref())
		}
	}
	return repos
}

// learn adds the statements in another member's text.
func (v *verdicts) learn(repo content.Ref, text string) {
	var all []statement
	if text != v.of(repo).text() && json.Unmarshal([]byte(text), &all) == nil {
		_, _ = v.list.Merge(all...) // invalid ones are left out
	}
}

// prune forgets the repositories with the oldest verdicts if there are too many. What is stored of them becomes unproven when it is next
// used. It requires deciding.
func (v *verdicts) prune() {
	v.mu.RLock()
	excess := v.numKnown - maxVerdicts
	v.mu.RUnlock()
	if excess <= 0 {
		return
	}
	all := v.list.All()
	oldest := slices.DeleteFunc(slices.Clone(all), func(s statement) bool { return strings.Contains(s.Of, " ") })
	slices.SortFunc(oldest, func(a, b statement) int { return a.At.Compare(b.At) })
	isForgotten := map[repository]bool{}
	for _, s := range oldest[:min(len(oldest), excess+maxVerdicts/10)] {
		isForgotten[subjectOf(s)] = true
	}
	for _, s := range all {
		if isForgotten[subjectOf(s)] && !strings.HasSuffix(s.Of, pushesSuffix) {
			v.list.Forget(s.Of)
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for repo := range isForgotten {
		next := unknown
		if was := v.lookUp(repo); was.hadPushes() {
			next = unknown.with(was.pushes)
		}
		v.replace(repo, next)
	}
}
