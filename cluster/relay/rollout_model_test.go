package relay

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// rolloutModel has all members of a cluster pull an image of real size, which real members could not do on a few cores. Each member has a
// link that its transfers share fairly, in each direction. The registry's link is unlimited. List decides who sends to whom.
type rolloutModel struct {
	members, zones int
	spread         float64 // of the starts, in lone pulls
	seed           uint64  // chooses the owners
}

const (
	imageSize = 370 << 20
	linkRate  = 1e9 / 8 // bytes per second
	lonePull  = imageSize / linkRate

	rolloutStep   = 2 * time.Millisecond // also what a hop and a new connection take
	layersAtOnce  = 3                    // that a runtime pulls, and that owners download ahead of it
	reportsEvery  = 500 * time.Millisecond
	longestToPlan = 50 * time.Millisecond
	modelBlock    = 64 << 10
)

// layerPercents are those of the image in bench/cluster.
var layerPercents = []float64{25, 1, 40, 4, 20, 9, 1}

type modelLayer struct {
	List
	owner      int
	stripeSize float64
	copies     []layerCopy // by member
}

// layerCopy is a layer at one member.
type layerCopy struct {
	isWanted   bool
	joined     time.Duration
	hasPlan    bool
	nextReport time.Duration
	pause      time.Duration // before the report after that
	sources    [Stripes]int
	got        [Stripes]float64
}

func (l *modelLayer) isAt(member int) bool {
	return min(l.copies[member].got[0], l.copies[member].got[1]) > l.stripeSize-1
}

// transfer is a connection with bytes to send.
type transfer struct {
	links []int
	most  float64   // what the source has for it
	got   []float64 // the stripes that it fills
}

// run returns how long after the last start the last member has the image, in lone pulls.
func (m rolloutModel) run() float64 {
	random := rand.New(rand.NewPCG(m.seed, uint64(m.members)))
	numbers := map[string]int{}
	starts := make([]time.Duration, m.members)
	for i := range starts {
		numbers[name(i)] = i
		starts[i] = time.Duration(m.spread * lonePull * float64(time.Second) * float64(i) / float64(m.members-1))
	}
	var layers []*modelLayer
	for _, percent := range layerPercents {
		owner := random.IntN(m.members)
		layers = append(layers, &modelLayer{List{Origin: name(owner), Near: m.zoneOf(owner)}, owner, imageSize * percent / 100 / Stripes,
			make([]layerCopy, m.members)})
	}
	for now := time.Duration(0); now < time.Minute; now += rolloutStep {
		isOver := true
		for _, i := range random.Perm(m.members) {
			isOver = now >= starts[i] && m.pull(layers, i, now) && isOver
		}
		if isOver {
			return (now - starts[m.members-1]).Seconds() / lonePull
		}
		var transfers []transfer
		for _, l := range layers {
			for i := range l.copies {
				l.follow(i, now, numbers)
				transfers = l.appendTransfers(transfers, i)
			}
		}
		shareLinks(transfers, 2*m.members)
	}
	return math.Inf(1)
}

func (m rolloutModel) zoneOf(member int) string { return fmt.Sprint(member % m.zones) }

// pull requests a member's next layers, and reports whether it has all.
func (m rolloutModel) pull(layers []*modelLayer, member int, now time.Duration) (hasAll bool) {
	running := 0
	for i, l := range layers {
		if l.isAt(member) {
			continue
		}
		if c := &l.copies[member]; !c.isWanted {
			c.isWanted, c.joined = true, now
			l.Join(name(member), m.zoneOf(member))
			for _, next := range layers[i:min(len(layers), i+1+layersAtOnce)] {
				next.copies[next.owner].isWanted = true
			}
		}
		if running++; running == layersAtOnce {
			break
		}
	}
	return running == 0
}

// follow gives a member its sources when a real one would hear of them: after it has joined, and after each report.
func (l *modelLayer) follow(member int, now time.Duration, numbers map[string]int) {
	c := &l.copies[member]
	switch {
	case !c.isWanted || member == l.owner:
		return
	case !c.hasPlan:
		if now == c.joined || l.copies[l.owner].got[1] < modelBlock && now < c.joined+longestToPlan {
			return
		}
		c.hasPlan, c.pause = true, reportsEvery/8
	case now >= c.nextReport:
		l.Report(name(member), [Stripes]int64{int64(c.got[0]), int64(c.got[1])}, time.Unix(1, 0).Add(now))
	default:
		return
	}
	c.nextReport, c.pause = now+c.pause, min(2*c.pause, reportsEvery)
	for stripe, source := range l.Sources(name(member)) {
		c.sources[stripe] = numbers[source]
	}
}

// appendTransfers adds a member's connections: the owner's to the registry, or one for each stripe.
func (l *modelLayer) appendTransfers(all []transfer, member int) []transfer {
	c, down := &l.copies[member], 2*member
	switch {
	case !c.isWanted || l.isAt(member):
	case member == l.owner:
		all = append(all, transfer{[]int{down}, Stripes * (l.stripeSize - c.got[0]), c.got[:]})
	case c.hasPlan:
		for stripe, source := range c.sources {
			has := l.copies[source].got[stripe]
			if has < l.stripeSize-1 { // it sends only whole blocks
				has = math.Floor(has/modelBlock) * modelBlock
			}
			if has > c.got[stripe]+0.1 {
				all = append(all, transfer{[]int{down, 2*source + 1}, has - c.got[stripe], c.got[stripe : stripe+1]})
			}
		}
	}
	return all
}

// shareLinks advances the transfers by one step, at max-min fair rates: all speed up together until their source or a link stops them.
func shareLinks(transfers []transfer, links int) {
	free := slices.Repeat([]float64{linkRate * rolloutStep.Seconds()}, links)
	users := make([]float64, links)
	for len(transfers) > 0 {
		clear(users)
		more := math.Inf(1)
		for _, t := range transfers {
			more = min(more, max(t.most, modelBlock/64)) // finer differences would only cost time
			for _, link := range t.links {
				users[link]++
			}
		}
		for link, n := range users {
			if n > 0 {
				more = min(more, free[link]/n)
			}
		}
		for i := range transfers {
			t := &transfers[i]
			sent := min(more, t.most)
			t.most -= sent
			for stripe := range t.got {
				t.got[stripe] += sent / float64(len(t.got))
			}
			for _, link := range t.links {
				free[link] -= sent
			}
		}
		transfers = slices.DeleteFunc(transfers, func(t transfer) bool {
			return t.most < 0.01 || slices.ContainsFunc(t.links, func(link int) bool { return free[link] < 1 })
		})
	}
}

// TestRolloutEndsSoonAfterItsLastStart checks the mean of some images, because the time of each depends on who owns its layers.
func TestRolloutEndsSoonAfterItsLastStart(t *testing.T) {
	testenv.Slow(t)
	for i, c := range []struct {
		rolloutModel
		images uint64
	}{
		{rolloutModel{members: 12, zones: 3}, 40},
		{rolloutModel{members: 12, zones: 1}, 40},
		{rolloutModel{members: 15, zones: 3}, 40},
		{rolloutModel{members: 60, zones: 3}, 5},
		{rolloutModel{members: 100, zones: 1}, 5},
		{rolloutModel{members: 12, zones: 1, spread: 0.5}, 10},
		{rolloutModel{members: 12, zones: 3, spread: 0.5}, 10},
	} {
		t.Run(fmt.Sprintf("members=%d,zones=%d,spread=%v", c.members, c.zones, c.spread), func(t *testing.T) {
			testenv.ExtendedUnless(t, i == 0)
			t.Parallel()
			var mean, longest float64
			for c.seed = range c.images {
				took := c.run()
				mean, longest = mean+took/float64(c.images), max(longest, took)
			}
			t.Logf("a rollout ends %.2f lone pulls after its last start on average, and %.2f at most", mean, longest)
			if math.Round(100*mean) > 115 {
				t.Error("want 1.15 on average")
			}
		})
	}
}
