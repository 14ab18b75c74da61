package disk

import (
	"math/rand/v2"
	"testing"
)

// bitmap is a simple implementation of a set of bytes.
type bitmap [256]bool

func (b *bitmap) add(from, to int64) {
	for i := from; i < to; i++ {
		b[i] = true
	}
}

func (b *bitmap) reach(off int64) int64 {
	for off < int64(len(b)) && b[off] {
		off++
	}
	return off
}

func (b *bitmap) next(off int64) int64 {
	for ; off < int64(len(b)); off++ {
		if b[off] {
			return off
		}
	}
	return NoEnd
}

// agree adds ranges to both implementations and compares their results.
func agree(t *testing.T, ops []byte) {
	t.Helper()
	var s Spans
	var b bitmap
	for ; len(ops) > 1; ops = ops[2:] {
		from, to := int64(ops[0]), int64(ops[1])
		s.Add(from, to)
		b.add(from, to)
		var total, end int64
		for off := range int64(len(b)) {
			if s.Reach(off) != b.reach(off) || s.Next(off) != b.next(off) {
				t.Fatalf("after +%d..%d: %v: reach(%d) %d, want %d; next %d, want %d", from, to, s, off, s.Reach(off),
					b.reach(off), s.Next(off), b.next(off))
			}
			if b[off] {
				total, end = total+1, off+1
			}
		}
		if s.Total() != total || s.End() != end {
			t.Fatalf("after +%d..%d: %v: %d bytes to %d, want %d to %d", from, to, s, s.Total(), s.End(), total, end)
		}
		for i, x := range s {
			if x.From >= x.To || i > 0 && s[i-1].To >= x.From {
				t.Fatalf("after +%d..%d: %v", from, to, s)
			}
		}
	}
}

func TestSpans(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		ops := make([]byte, 2+r.IntN(60))
		for i := range ops {
			ops[i] = byte(r.IntN(256))
		}
		agree(t, ops)
	}
}

func FuzzSpans(f *testing.F) {
	f.Add([]byte{1, 5, 5, 9, 20, 30, 0, 255})
	f.Fuzz(agree)
}

func TestSpansUnsure(t *testing.T) {
	for _, x := range []struct {
		s    Spans
		size int64
		want int64
	}{
		{nil, -1, 0}, {Spans{{0, 1}}, -1, 0}, {Spans{{0, 10}}, -1, 9}, {Spans{{0, 10}}, 10, 10}, {Spans{{0, 3}, {5, 6}}, -1, 3},
	} {
		x.s.DropUnsureEnd(x.size)
		if x.s.End() != x.want {
			t.Errorf("%+v", x)
		}
	}
}
