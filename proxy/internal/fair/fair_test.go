package fair

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"
)

const window = 6 * time.Hour

var start = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)

// registry counts units in fixed or in sliding windows, as registries do.
type registry struct {
	size   int
	slides bool
	spent  []time.Time
}

func (r *registry) limit(now time.Time) Limit {
	r.spent = slices.DeleteFunc(r.spent, func(at time.Time) bool {
		return now.Sub(at) >= window || !r.slides && at.Before(now.Truncate(window))
	})
	return Limit{Size: r.size, Window: window, Used: len(r.spent), AsOf: now, Reserve: 10}
}

// Whatever bulk clients do, ordinary ones that need half of the limit are never refused. Nobody is refused for longer than it was told, and
// nobody is granted what a client that has spent less is refused.
func TestPromises(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 1))
		r := &registry{size: []int{10, 100, 200}[seed%3], slides: seed%2 == 0}
		var g Ledger
		var ordinary []time.Time
		runners, now := 1+rng.IntN(5), start
		for range 1500 {
			now = now.Add(time.Duration(rng.Int64N(int64(2 * window / 3 / time.Duration(r.size)))))
			ordinary = slices.DeleteFunc(ordinary, func(at time.Time) bool { return now.Sub(at) >= window })
			c := Client{Name: fmt.Sprint("bot", rng.IntN(4)), Class: Bulk}
			if len(ordinary) < r.size/2 && rng.IntN(3) == 0 {
				c, ordinary = Client{Name: fmt.Sprint("runner", rng.IntN(runners))}, append(ordinary, now)
			}
			l := r.limit(now)
			v := g.Judge(Demand{Client: c}, l, now)
			newcomer := g.Judge(Demand{Name: "new", Class: c.Class}, l, now)
			switch {
			case c.Class == Ordinary && (v.Rule != Granted || l.Used >= l.Size):
				t.Fatalf("seed %d: %s is refused with %d of %d used: %+v", seed, c.Name, l.Used, l.Size, v)
			case v.Rule == Granted && newcomer.Rule != Granted:
				t.Fatalf("seed %d: %s is granted after %d, and a newcomer is refused: %+v", seed, c.Name, v.Spent, newcomer)
			case v.Rule == Granted:
				r.spent = append(r.spent, now)
				g.Record(c, now, window)
			default:
				later := registry{r.size, r.slides, slices.Clone(r.spent)}
				if then := g.Judge(Demand{Client: c}, later.limit(v.Until), v.Until); !v.Until.After(now) || then.Rule != Granted {
					t.Fatalf("seed %d: %s is told %+v at %v, and then %+v", seed, c.Name, v, now, then)
				}
			}
		}
	}
}

func TestLedgersMergeInAnyOrder(t *testing.T) {
	var a, b, c Ledger
	copier := Client{Name: "copier", Class: Bulk}
	for i := range 3000 { // beyond exactEntries, so that entries grow after they were sent
		now := start.Add(time.Duration(i) * time.Second)
		[]*Ledger{&a, &b}[i%2].Record(copier, now, window)
		if i%500 == 0 {
			c.Merge(a.News(time.Time{}), now)
			b.Merge(c.News(time.Time{}), now)
		}
	}
	now := start.Add(time.Hour)
	for _, pair := range [][2]*Ledger{{&c, &b}, {&c, &a}, {&a, &c}, {&b, &a}, {&b, &a}} {
		pair[0].Merge(pair[1].News(time.Time{}), now)
	}
	for i, g := range []*Ledger{&a, &b, &c} {
		if got := g.Spenders(Limit{Size: 10_000, Window: window}, now); len(got) != 1 || got[0].N != 3000 {
			t.Errorf("copy %d has %+v, want 3000 units", i, got)
		}
	}
}

func TestMemoryOfManyClients(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	var g Ledger
	var visitors Visitors
	before := heap()
	for i := range 100_000 {
		now := start.Add(time.Duration(i) * window / 100_001)
		c := Client{Name: fmt.Sprintf("network:10.%d.%d.%d", i>>16, i>>8&255, i&255), Agent: fmt.Sprint("containerd/v2.1.", i)}
		visitors.See(c, now)
		g.Hold(c)
		g.Release(c)
		g.Record(c, now, window)
	}
	used := heap() - before
	t.Logf("100,000 addresses that each spend a pull in one window: %d KiB", used>>10)
	if used > 2<<20 || len(g.entries) > maxEntries || len(g.held) > 0 || len(visitors) > mostVisits {
		t.Errorf("%d bytes, %d entries, %d holds and %d visits; want at most 2 MiB", used, len(g.entries), len(g.held), len(visitors))
	}
}

func TestWhoIsAlone(t *testing.T) {
	docker, skopeo, other := Client{Name: "a"}, Client{Name: "a", Class: Bulk}, Client{Name: "b"}
	var v Visitors
	v.See(skopeo, start)
	v.See(Client{Name: "tidepool", Class: Background}, start)
	for _, step := range []struct {
		comes          Client
		after          time.Duration
		docker, skopeo bool
	}{
		{skopeo, 0, true, true}, {docker, 0, true, false}, {other, 0, false, false},
		{skopeo, aloneAfter - 1, false, false}, {skopeo, aloneAfter, true, true},
	} {
		now := start.Add(step.after)
		v.See(step.comes, now)
		if v.IsAlone(docker, now) != step.docker || v.IsAlone(skopeo, now) != step.skopeo {
			t.Errorf("want %+v with %+v", step, v)
		}
	}
}
