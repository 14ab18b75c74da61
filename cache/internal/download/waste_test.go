package download

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// firstSplit receives a blob on a connection that doubles its rate with each round trip, up to a limit in bytes per second. It returns after how
// many round trips a second connection is added, or 0 if none is.
func firstSplit(size int64, limit float64, link content.Link, firstPart int64) int {
	p := newPlan(content.Ref{}, FillAuto, nil, size)
	p.need(newRange(0, -1, size), nil)
	first := p.active[0]
	p.want(first)
	_ = p.accept(first, size, 0)
	if firstPart > 0 {
		p.shorten(first, firstPart)
	}
	p.offer(4, func() content.Link { return link })
	window := int64(15_000)
	for round := 1; first.pos < min(size, first.end); round++ {
		time.Sleep(link.RoundTrip)
		p.receive(first, window)
		if rate := p.measure(window, link.RoundTrip); rate > 0 && p.speed.update(rate) {
			if p.fillGaps(); len(p.active) > 1 {
				return round
			}
		}
		window = min(2*window, int64(limit*link.RoundTrip.Seconds()))
	}
	return 0
}

func TestSplittingDiscardsLittle(t *testing.T) {
	far := content.Link{RoundTrip: 100 * time.Millisecond}
	priced := content.Link{RoundTrip: far.RoundTrip, IsPriced: true}
	for _, c := range []struct {
		name       string
		size       int64
		limit      float64
		link       content.Link
		firstPart  int64
		splitsWith int // round trips at most; 0: never
	}{
		{"an ordinary layer in slow start", 30 * mib, 25e6, far, 0, 0},
		{"a layer of which a round trip is 4%", 30 * mib, 12e6, far, 0, 0},
		{"an ordinary layer on a slow connection", 30 * mib, 2e6, far, 0, 9},
		{"a large layer", 256 * mib, 20e6, far, 0, 12},
		{"a large layer with a price", 256 * mib, 20e6, priced, 0, 0},
		{"a large layer with a price, whose first request is bounded", 256 * mib, 20e6, priced, 64 * mib, 12},
		{"a huge layer with a price", 1024 * mib, 20e6, priced, 0, 12},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got := firstSplit(c.size, c.limit, c.link, c.firstPart); got > c.splitsWith || got == 0 && c.splitsWith > 0 {
				t.Errorf("%s: it is split after %d round trips, want %d (0: never)", c.name, got, c.splitsWith)
			}
		})
	}
}

func TestOneConnectionOnAPricedLinkLeavesRoomForOthers(t *testing.T) {
	for _, c := range []struct {
		isPriced bool
		rate     float64
		want     string
	}{{false, 2e6, "16-64!"}, {true, 2e6, "16-32!"}, {true, 50e6, "16-64!"}} {
		p := newPlan(content.Ref{}, FillWhole, disk.Spans{{From: 0, To: 16 * mib}}, 64*mib)
		p.offer(4, nil)
		p.link = content.Link{RoundTrip: 100 * time.Millisecond, IsPriced: c.isPriced}
		p.waste.observe(c.rate)
		if p.need(newRange(0, -1, -1), nil); p.String() != c.want {
			t.Errorf("%+v: the next request is for %s", c, p.String())
		}
	}
}
