package download

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

const mib = 1 << 20

// String shows the segments in MiB, those of the main one with an exclamation mark.
func (p *plan) String() string {
	var all []string
	for _, seg := range p.active {
		end := "end"
		if seg.end != disk.NoEnd {
			end = fmt.Sprint(seg.end / mib)
		}
		all = append(all, fmt.Sprint(seg.pos/mib, "-", end, map[bool]string{true: "!"}[seg.main]))
	}
	return strings.Join(all, " ")
}

// receive lets a segment of the plan receive n bytes.
func (p *plan) receive(seg *segment, n int64) {
	for n > 0 {
		got, mine := p.claim(seg, n)
		if got < 0 {
			return
		}
		if mine {
			p.received.Add(seg.pos, seg.pos+got)
		}
		seg.pos, n = seg.pos+got, n-got
	}
}

func part(off, n int64) readRange { return newRange(off*mib, n*mib, -1) }

// TestWhatIsRequested shows which ranges are requested for which readers.
func TestWhatIsRequested(t *testing.T) {
	whole := newRange(0, -1, -1)
	for _, x := range []struct {
		name string
		fill Fill
		held []disk.Span // in MiB
		size int64
		need []readRange
		want string
	}{
		{"the whole blob", FillAuto, nil, -1, []readRange{whole}, "0-end!"},
		{"twice", FillAuto, nil, -1, []readRange{whole, whole}, "0-end!"},
		{"the rest of an earlier download", FillAuto, []disk.Span{{From: 0, To: 10}}, 100, []readRange{whole}, "10-100!"},
		{"the first gap", FillAuto, []disk.Span{{From: 0, To: 10}, {From: 20, To: 30}}, 100, []readRange{whole}, "10-20!"},
		{"only a range", FillAuto, nil, 100, []readRange{part(50, 10)}, "50-60"},
		{"a range that is there", FillAuto, []disk.Span{{From: 40, To: 60}}, 100, []readRange{part(50, 10)}, ""},
		{"a range that begins in what is there", FillAuto, []disk.Span{{From: 40, To: 55}}, 100, []readRange{part(50, 10)}, "55-60"},
		{"two ranges near each other", FillAuto, nil, 100, []readRange{part(50, 20), part(52, 2)}, "50-70"},
		{"a range far behind the segment", FillAuto, nil, 100, []readRange{part(10, 50), part(40, 10)}, "10-40 40-50"},
		{"a range far from the front", FillAuto, nil, 100, []readRange{whole, part(50, 10)}, "0-50! 50-100"},
		{"more than half is there", FillAuto, []disk.Span{{From: 0, To: 60}}, 100, []readRange{part(0, 1)}, "60-100!"},
		{"no more than is asked for", FillAsked, []disk.Span{{From: 0, To: 60}}, 100, []readRange{part(0, 1)}, ""},
		{"everything at once", FillWhole, nil, 100, []readRange{part(0, 1)}, "0-100!"},
	} {
		var held disk.Spans
		for _, s := range x.held {
			held.Add(s.From*mib, s.To*mib)
		}
		p := newPlan(content.Ref{}, x.fill, held, max(-1, x.size*mib))
		for _, r := range x.need {
			p.need(r, nil)
		}
		if got := p.String(); got != x.want {
			t.Errorf("%s: %q, expected %q", x.name, got, x.want)
		}
		if got := len(p.take()); got != len(p.active) || len(p.take()) > 0 {
			t.Errorf("%s: %d segments to fetch", x.name, got)
		}
	}
}

// TestWrongHeaders checks the answers that a plan does not accept.
func TestWrongHeaders(t *testing.T) {
	for _, x := range []struct {
		name      string
		size, off int64
		want      error
	}{
		{"right", 100, 50, nil},
		{"no size", -1, 50, nil},
		{"another size", 99, 50, content.ErrCorrupt},
		{"a later range", 100, 51, content.ErrUnavailable},
		{"no ranges", 100, 0, errEnough},
	} {
		p := newPlan(content.Ref{}, FillAuto, nil, 100*mib)
		p.need(part(50, 10), nil)
		size := x.size * mib
		if x.size < 0 {
			size = -1
		}
		if err := p.accept(p.active[0], size, x.off*mib); !errors.Is(err, x.want) {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}

// TestSizeAtTheEnd checks that a blob without a size ends where a request for all of it ends, and nowhere else.
func TestSizeAtTheEnd(t *testing.T) {
	p := newPlan(content.Ref{}, FillAuto, nil, -1)
	p.need(newRange(0, -1, -1), nil)
	seg := p.active[0]
	p.receive(seg, 5*mib)
	if err := p.finish(seg, false, 5*mib); !errors.Is(err, io.ErrUnexpectedEOF) || p.size != -1 {
		t.Errorf("a range has ended: %v, %d", err, p.size)
	}
	if err := p.finish(seg, true, 5*mib); err != nil || p.size != 5*mib {
		t.Errorf("the blob has ended: %v, %d", err, p.size)
	}
}

// TestEachByteOnce lets random readers, answers and failures come in any order. Each byte is written once, and in the
// end none is missing.
func TestEachByteOnce(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		size := random.Int64N(200*mib) + 1
		p := newPlan(content.Ref{}, FillAuto, nil, size)
		p.offer(4, nil)
		var written int64
		for step := 0; p.received.Total() < size; step++ {
			if step > 100_000 {
				t.Fatalf("seed %d: no end: %s of %d MiB", seed, p.String(), size/mib)
			}
			off := random.Int64N(size)
			if random.IntN(100) == 0 {
				p.speed.update(float64(step) * mib)
			}
			p.need(newRange(off, random.Int64N(size-off)+1, size), nil)
			p.fetchAll = p.fetchAll || step > 100
			p.fillGaps()
			if len(p.active) == 0 {
				continue
			}
			seg := p.active[random.IntN(len(p.active))]
			before := p.received.Total()
			p.receive(seg, random.Int64N(3*mib))
			written += p.received.Total() - before
			if seg.pos >= min(seg.end, size) || random.IntN(10) == 0 {
				p.drop(seg)
			}
		}
		if written != size || len(p.received) != 1 {
			t.Errorf("seed %d: %d bytes written of %d", seed, written, size)
		}
	}
}
