package relay

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// model is a network of members whose links have the same rate. Their clocks count steps of a 250th of the time that
// one link needs for the blob. It calls the functions of List as the members do, and nothing else decides who sends to whom.
type model struct {
	*testing.T
	members int
	dying   int // members that end at a random time
	slow    int // members that send at a tenth of the rate
	busy    int // members whose link has a tenth of the rate in both directions, so that their reports are late
	hop     int // steps that a member needs to pass a block on
}

const (
	modelSteps = 250
	modelBlob  = 1 << 30
	pollSteps  = 12 // between two reports
	loseSteps  = 5  // until others notice that a process has ended
	lateSteps  = 25 // that a report waits at a busy link
)

type modelMember struct {
	name        string
	joins, dies int
	rate        float64 // of its link when it sends, per step
	receives    float64 // of its link when it receives
	late        int     // steps that its reports take
	hop         int     // as in model
	got         [Stripes]float64
	from        [Stripes]*modelMember
	past        [][Stripes]float64 // got in the last steps, in a ring
	done        int
	readers     float64 // that it sends to in this step, by the rate of their links
}

// run returns when the median and the last surviving member have the blob, relative to the time that one link needs.
func (m model) run() (median, last float64) {
	r := rand.New(rand.NewPCG(uint64(m.members), 1))
	l := &List{Origin: "owner"}
	all, byName := make([]*modelMember, m.members+1), map[string]*modelMember{}
	for i := range all {
		x := &modelMember{name: name(i), joins: r.IntN(modelSteps / 10), dies: 1 << 30, rate: 1. / modelSteps, receives: 1. / modelSteps,
			hop: m.hop, past: make([][Stripes]float64, m.hop+1+lateSteps)}
		switch {
		case i == 0:
		case i <= m.dying:
			x.dies = x.joins + r.IntN(modelSteps)
		case i <= m.dying+m.slow:
			x.rate /= 10
		case i <= m.dying+m.slow+m.busy:
			x.rate, x.receives, x.late = x.rate/10, x.receives/10, lateSteps
		}
		if i == 0 {
			x.name = l.Origin
		}
		all[i], byName[x.name] = x, x
	}
	var times []float64
	for step := 0; len(times) < m.members-m.dying; step++ {
		if step > 50*modelSteps {
			m.Fatalf("%d of %d members have the blob after 50 times the time of one link", len(times), m.members)
		}
		now := time.Unix(0, 0).Add(time.Duration(step) * 40 * time.Millisecond)
		for _, x := range all {
			x.readers = 0
			if step == x.dies+loseSteps {
				l.Leave(x.name)
			}
		}
		for i, x := range all {
			if i == 0 { // the registry sends to the owner
				for s := range x.got {
					x.got[s] = min(1./Stripes, x.got[s]+1./modelSteps/Stripes)
				}
				continue
			}
			if step == x.joins {
				l.Join(x.name, "")
			}
			lost := slices.ContainsFunc(x.from[:], func(from *modelMember) bool { return from != nil && step == from.dies+loseSteps })
			if step >= x.joins && step < x.dies && ((step-x.joins)%(pollSteps+x.late) == 0 || lost) {
				var got [Stripes]int64
				for s := range got {
					got[s] = int64(x.had(step, x.late)[s] * modelBlob)
				}
				l.Report(x.name, got, now)
				for s, from := range l.Sources(x.name) {
					x.from[s] = byName[from]
				}
			}
			for s, from := range x.from {
				if step < x.dies && from != nil && x.got[s] < from.available(step, s) {
					from.readers += x.receives * modelSteps
				}
			}
		}
		for i, x := range all {
			if i > 0 && step < x.dies && x.done == 0 && step >= x.joins {
				x.receive(step)
				if x.got[0]+x.got[1] > 1-1e-9 {
					x.done = step
					times = append(times, float64(step)/modelSteps)
				}
			}
			x.past[step%len(x.past)] = x.got
		}
	}
	slices.Sort(times)
	return times[len(times)/2], times[len(times)-1-m.busy] // those cannot be faster
}

// available returns how much of a stripe others can get from x.
func (x *modelMember) available(step, stripe int) float64 {
	if step >= x.dies {
		return 0
	}
	return x.had(step, x.hop)[stripe]
}

// had returns what x had some steps ago.
func (x *modelMember) had(step, ago int) [Stripes]float64 {
	if ago == 0 {
		return x.got
	}
	return x.past[(step-ago+len(x.past))%len(x.past)]
}

func (x *modelMember) receive(step int) {
	var more [Stripes]float64
	for s, from := range x.from {
		if has := from.available(step, s); has > x.got[s] {
			more[s] = min(has-x.got[s], from.rate*x.receives*modelSteps/from.readers)
		}
	}
	share := min(1, x.receives/(more[0]+more[1]+1e-12))
	for s := range more {
		x.got[s] += more[s] * share
	}
}

func TestModel(t *testing.T) {
	for _, x := range []struct {
		name string
		model
		most float64
	}{
		{"40 members", model{members: 40, hop: 3}, 1.4},
		{"1,000 members", model{members: 1000, hop: 3}, 1.2},
		{"1,000 members, a tenth ends", model{members: 1000, dying: 100, hop: 3}, 1.6},
		{"1,000 members, 5 % send slowly", model{members: 1000, slow: 50, hop: 3}, 2.2},
		{"20 members, one of them at a slow link", model{members: 20, busy: 1, hop: 3}, 1.6},
		{"10,000 members", model{members: 10000, hop: 3}, 1.3},
		{"10,000 members, a tenth ends", model{members: 10000, dying: 1000, hop: 3}, 1.6},
	} {
		t.Run(x.name, func(t *testing.T) {
			testenv.ExtendedUnless(t, x.members <= 1000)
			if testing.Short() && x.members > 1000 {
				t.Skip("slow: left out under -short")
			}
			t.Parallel()
			x.T = t
			median, last := x.run()
			t.Logf("median %.2f, last %.2f", median, last)
			if last > x.most {
				t.Errorf("the last member has the blob after %.2f times the time of one link, expected at most %.2f", last, x.most)
			}
		})
	}
}
