package fair

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sort"
	"time"
)

// Entry is what a client has spent at one time.
type Entry struct {
	Client
	ID uint64    `json:"id"` // the same in all copies of the ledger
	At time.Time `json:"at"` // of its last unit
	N  int       `json:"n"`

	opened time.Time // of its first unit; zero: it was recorded elsewhere, and only that copy may add to it
}

const (
	// maxEntries bounds the memory, however many clients there are. Beyond it the oldest entries are forgotten, which errs in favour of
	// their clients.
	maxEntries = 4096

	// Beyond exactEntries, what a client spends within one of slotsPerWindow parts of the window becomes one entry. So a single client cannot
	// push its own past out of the ledger.
	exactEntries, slotsPerWindow = 1024, 360
)

// Ledger records who has spent a limit. Copies of a ledger can be merged in any order. The zero Ledger is empty.
type Ledger struct {
	entries []Entry        // the oldest first
	held    map[Client]int // granted, and not settled yet
}

// Hold counts a unit against a client until Release, so that concurrent demands cannot all be granted the same one.
func (g *Ledger) Hold(c Client) {
	if g.held == nil {
		g.held = map[Client]int{}
	}
	g.held[c]++
}

// Release undoes Hold.
func (g *Ledger) Release(c Client) {
	if g.held[c]--; g.held[c] <= 0 {
		delete(g.held, c)
	}
}

// Record notes that a client has spent a unit.
func (g *Ledger) Record(c Client, now time.Time, window time.Duration) {
	g.entries = g.since(now.Add(-recentWindows * window))
	entry := Entry{Client: c, ID: rand.Uint64(), opened: now}
	if i := g.openEntry(c, now.Add(-window/slotsPerWindow)); i >= 0 {
		entry = g.entries[i]
		g.entries = slices.Delete(g.entries, i, i+1)
	}
	entry.At, entry.N = now, entry.N+1
	g.entries = slices.Insert(g.entries, len(g.entries)-len(g.since(now)), entry)
	g.entries = g.entries[max(0, len(g.entries)-maxEntries):]
}

// openEntry returns the index of the entry that a client's next unit is added to, or -1.
func (g *Ledger) openEntry(c Client, openedAfter time.Time) int {
	for i := len(g.entries) - 1; len(g.entries) >= exactEntries && i >= 0 && g.entries[i].At.After(openedAfter); i-- {
		if e := &g.entries[i]; e.Name == c.Name && e.Share == c.Share && e.Class == c.Class && e.opened.After(openedAfter) {
			return i
		}
	}
	return -1
}

// since returns the entries after a time.
func (g *Ledger) since(t time.Time) []Entry {
	i, _ := slices.BinarySearchFunc(g.entries, t, func(e Entry, t time.Time) int { return cmp.Or(e.At.Compare(t), -1) })
	return g.entries[i:]
}

// News returns a copy of the entries that were recorded here at or after a time. For the zero time it returns all entries.
func (g *Ledger) News(from time.Time) []Entry {
	return slices.DeleteFunc(slices.Clone(g.entries), func(e Entry) bool { return !from.IsZero() && (e.opened.IsZero() || e.At.Before(from)) })
}

// Merge adds the entries of another copy, and returns those that were new, unchanged.
func (g *Ledger) Merge(others []Entry, now time.Time) (news []Entry) {
	const mostUnits = 1_000_000_000 / maxEntries // so that no sum overflows
	known := make(map[uint64]int, len(g.entries))
	for i, e := range g.entries {
		known[e.ID] = i
	}
	for _, other := range others {
		e := other
		e.N, e.opened = min(e.N, mostUnits), time.Time{}
		if e.At.After(now) { // by another clock
			e.At = now
		}
		if i, isKnown := known[e.ID]; !isKnown && e.N > 0 {
			known[e.ID], g.entries = len(g.entries), append(g.entries, e)
		} else if isKnown && e.N > g.entries[i].N {
			g.entries[i] = e
		} else {
			continue
		}
		news = append(news, other)
	}
	slices.SortStableFunc(g.entries, func(a, b Entry) int { return a.At.Compare(b.At) })
	g.entries = slices.Clone(g.entries[max(0, len(g.entries)-maxEntries):])
	return news
}

// eachCurrent calls do for what counts against a limit now, the newest first, and returns how much is left of the limit.
//
// A registry does not say when its window ends, or whether it slides. But if it reports fewer units than the ledger has, it has granted
// the oldest ones anew.
func (g *Ledger) eachCurrent(l Limit, now time.Time, do func(e *Entry, n int)) (left int) {
	entries, reported, left := g.since(now.Add(-l.Window)), l.Used, l.Size-l.Used
	for i := len(entries) - 1; i >= 0; i-- {
		e := &entries[i]
		n := e.N
		if e.At.After(l.AsOf) {
			left -= n
		} else if n = min(n, reported); n > 0 {
			reported -= n
		} else {
			break
		}
		do(e, n)
	}
	return left
}

// Verdict is the decision about a demand.
type Verdict struct {
	Rule  Rule
	Spent int       // by the client, or by all clients of its configured share
	Until time.Time // when a refusal ends at the latest, unless others spend more; zero: never
}

// tally adds up what matters to a demand.
func (g *Ledger) tally(d Demand, l Limit, now time.Time) tally {
	t := tally{client: d.Client, shares: map[string]int{}}
	t.left = g.eachCurrent(l, now, func(e *Entry, n int) { t.add(e.Client, n, l) })
	for c, n := range g.held {
		t.add(c, n, l)
		t.left -= n
	}
	if !l.Lends || l.Window <= 0 {
		return t
	}
	var byWindow [recentWindows]int
	for _, e := range g.since(now.Add(-recentWindows * l.Window)) {
		if t.competesWith(e.Client, l) {
			byWindow[min(max(0, now.Sub(e.At)/l.Window), recentWindows-1)] += e.N
		}
	}
	t.othersPeak = slices.Max(byWindow[:])
	return t
}

// Available returns how many such demands in a row would be granted.
func (g *Ledger) Available(d Demand, l Limit, now time.Time) int {
	t := g.tally(d, l, now)
	left := max(0, t.left)
	return sort.Search(left, func(n int) bool {
		t.left = left - n
		t.add(d.Client, n, l)
		defer t.add(d.Client, -n, l)
		return t.decide(d, l) != Granted
	})
}

// Judge decides a demand. It changes nothing.
func (g *Ledger) Judge(d Demand, l Limit, now time.Time) Verdict {
	t := g.tally(d, l, now)
	v := Verdict{Rule: t.decide(d, l), Spent: t.own + t.shares[d.Share]}
	if p, isConfigured := l.Shares[d.Share]; v.Rule == Granted || isConfigured && p == 0 {
		return v
	}
	type part struct {
		*Entry
		n int
	}
	var current []part
	g.eachCurrent(l, now, func(e *Entry, n int) { current = append(current, part{e, n}) })
	v.Until = now.Add(l.Window)
	for _, p := range slices.Backward(current) {
		t.add(p.Client, -p.n, l)
		t.left += p.n
		if t.decide(d, l) == Granted {
			v.Until = p.At.Add(l.Window)
			break
		}
	}
	return v
}

// Spending is what a client has spent of a limit.
type Spending struct {
	Client
	N int
}

// Spenders returns who has spent the current window, the largest spenders first.
func (g *Ledger) Spenders(l Limit, now time.Time) []Spending {
	sums := map[Client]int{}
	g.eachCurrent(l, now, func(e *Entry, n int) { sums[e.Client] += n })
	var all []Spending
	for c, n := range sums {
		all = append(all, Spending{c, n})
	}
	slices.SortFunc(all, func(a, b Spending) int {
		return cmp.Or(cmp.Compare(b.N, a.N), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Agent, b.Agent))
	})
	return all
}
