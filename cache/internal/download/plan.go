package download

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// plan decides which byte ranges of a blob are requested. The main segment extends the contiguous prefix. Other
// segments serve readers that are far away from it, or make the download faster. The plan starts no requests: see take.
type plan struct {
	ref      content.Ref // for errors
	fill     Fill
	size     int64 // -1 if it is not known yet
	received disk.Spans
	claimed  disk.Spans // received, or being written
	active   []*segment
	next     []*segment // those of active that nobody fetches yet

	fetchAll bool // the complete blob is needed, even if no reader waits for it
	noRanges bool // the source does not support ranges, or fails on them: one segment from the start
	together bool // one request may ask for several ranges
	oneByOne bool // the source has failed on such a request
	speed    speed
	waste    waste

	measureLink func() content.Link // nil: the source offers no further ranges
	link        content.Link        // its last result
}

// segment is one byte range of a blob, which is fetched in order. It covers pos to end. end moves back if another
// segment takes over the rest.
type segment struct {
	pos, end int64
	start    int64
	main     bool  // the blob needs it: it is tried again after an error
	extra    bool  // it makes the download faster: another segment continues after an error
	joint    bool  // its request asks for other segments too
	whole    bool  // its last request was for the complete blob
	reach    int64 // end of the range that its request asked for
	answered bool
	via      string             // the member that is asked or sends; empty if none is
	cancel   context.CancelFunc // ends its request
	rerouted bool               // its request was canceled, so that another source is asked
}

const (
	// joinDistance is how many bytes a segment may be behind a reader for the reader to wait for it. At 100 MB/s they
	// take a tenth of a second, about as long as a separate request.
	joinDistance = 8 << 20
	// ProgressStep is the number of bytes after which a segment checks whether a reader still needs it.
	ProgressStep = 1 << 20
	// maxSegments is the maximum number of parallel requests of one download. Clients that download in parallel use 3
	// to 8.
	maxSegments = 16
)

// newPlan returns the plan for a blob of which some bytes were received earlier.
func newPlan(ref content.Ref, fill Fill, received disk.Spans, size int64) plan {
	received.DropUnsureEnd(size)
	return plan{ref: ref, fill: fill, size: size, received: received, claimed: slices.Clone(received)}
}

// take returns the new segments. The caller must fetch them.
func (p *plan) take() (all []*segment) {
	all, p.next = p.next, nil
	return all
}

func (p *plan) add(seg *segment) {
	seg.start = seg.pos
	p.active, p.next = append(p.active, seg), append(p.next, seg)
}

// drop removes segments that are not fetched any more.
func (p *plan) drop(segs ...*segment) {
	p.active = slices.DeleteFunc(p.active, func(a *segment) bool { return slices.Contains(segs, a) })
}

// need plans the bytes that a reader waits for, and the parts that it will read later.
func (p *plan) need(r readRange, parts disk.Spans) {
	if r.whole || p.noRanges || p.fill == FillWhole {
		p.fetchAll = true
	}
	p.fillGaps()
	if len(parts) > 0 {
		p.needParts(parts)
	}
	at := p.received.Reach(r.off)
	if r.whole || p.noRanges || at >= p.last(r) || p.requests() >= maxSegments {
		return
	}
	end := p.received.Next(at)
	if !p.fetchAll {
		end = min(end, r.end)
	}
	var behind *segment
	for _, seg := range p.active {
		switch {
		case seg.pos > at:
			end = min(end, seg.pos)
		case at < seg.end && at-seg.pos <= joinDistance:
			return // this segment will reach the reader soon
		case at < seg.end:
			behind = seg
		}
	}
	if behind != nil {
		end = min(end, behind.end)
		behind.end = at // the segment before ends where the new one begins
	}
	p.add(&segment{pos: at, end: end})
}

// fillGaps plans missing bytes that no segment will fetch, if the complete blob is needed: the first ones, and with
// several connections also later ones.
func (p *plan) fillGaps() {
	if p.fill == FillAuto && p.size > 0 && p.received.Total() > p.size/2 {
		p.fetchAll = true
	}
	if !p.fetchAll {
		return
	}
	needed := !slices.ContainsFunc(p.active, func(seg *segment) bool { return seg.main })
	if at, end := p.firstGap(); at < end && (needed || at == p.received.Reach(0) && !p.noRanges) {
		if p.speed.width > 1 {
			end = min(end, at+p.pieceSize())
		} else if p.link.IsPriced && !p.noRanges {
			end = min(end, at+p.pricedPart())
		}
		p.add(&segment{pos: at, end: end, main: true})
	}
	for p.requests() < p.speed.width && !p.noRanges {
		at, end := p.nextPiece()
		if at >= end {
			return
		}
		p.add(&segment{pos: at, end: end, extra: true})
	}
}

// useOneRequest makes one request fetch all that is missing, because the source does not support ranges, or fails on
// them.
func (p *plan) useOneRequest() {
	p.noRanges, p.fetchAll, p.speed.width, p.speed.limit = true, true, 1, 1
	for _, seg := range p.active {
		if seg.main {
			seg.end = max(seg.end, seg.reach)
		}
	}
}

// requests returns how many requests for one range are running.
func (p *plan) requests() (n int) {
	for _, seg := range p.active {
		if !seg.joint {
			n++
		}
	}
	return n
}

// last returns the offset where r ends, as far as it is known.
func (p *plan) last(r readRange) int64 {
	if p.size >= 0 {
		return min(r.end, p.size)
	}
	return r.end
}

// missing returns the first byte from at on that is not received and that no segment will fetch.
func (p *plan) missing(at int64) int64 {
	at = p.received.Reach(at)
	for moved := true; moved; {
		moved = false
		for _, seg := range p.active {
			if seg.pos <= at && at < seg.end {
				at, moved = p.received.Reach(seg.end), true
			}
		}
	}
	return at
}

// firstGap returns the first missing range that no segment will fetch. It is empty if there is none.
func (p *plan) firstGap() (at, end int64) {
	at = p.missing(0)
	return at, p.gapEnd(at)
}

// gapEnd returns the end of the gap that begins at a missing byte.
func (p *plan) gapEnd(at int64) int64 {
	end := p.received.Next(at)
	if p.size >= 0 {
		end = min(end, p.size)
	}
	for _, seg := range p.active {
		if seg.pos > at {
			end = min(end, seg.pos)
		}
	}
	return end
}

// want returns the range that seg still needs. N is 0 if it needs nothing.
func (p *plan) want(seg *segment) content.Want {
	end := seg.end
	if p.size >= 0 {
		end = min(end, p.size)
	}
	seg.whole, seg.reach = false, end
	switch {
	case seg.pos >= end:
		return content.Want{}
	case p.noRanges || seg.pos == 0 && (end == disk.NoEnd || end == p.size):
		seg.whole, seg.reach = true, disk.NoEnd
		return content.Whole
	case end == disk.NoEnd:
		return content.Want{Off: seg.pos, N: -1}
	default:
		return content.Want{Off: seg.pos, N: end - seg.pos}
	}
}

// accept checks and records the header of a response for seg. The error is errEnough if another segment will fetch its
// bytes.
func (p *plan) accept(seg *segment, size, off int64) error {
	switch {
	case size >= 0 && p.size >= 0 && size != p.size:
		return resized(p.ref, size, p.size)
	case size >= 0 && size < p.received.End():
		return resized(p.ref, size, p.received.End())
	case off > seg.pos:
		return fmt.Errorf("%s: requested from byte %d on, received from %d: %w", p.ref, seg.pos, off, content.ErrUnavailable)
	}
	p.size = max(p.size, size)
	if off < seg.pos {
		p.useOneRequest()
	}
	if p.noRanges && !seg.main {
		return errEnough
	}
	if p.noRanges { // one request for all that is missing, and not one for each gap
		seg.pos, seg.end = max(off, min(seg.pos, p.claimed.Reach(0))), disk.NoEnd
	}
	seg.answered = true
	p.speed.restart()
	return nil
}

// offer records that the source sends several ranges in one response, and on how many connections.
func (p *plan) offer(connections int, link func() content.Link) {
	p.together = true
	if p.speed.limit == 0 {
		p.speed.width, p.speed.limit, p.measureLink = 1, connections, link
	}
}

// shorten records that the response for seg ends before the requested range does.
func (p *plan) shorten(seg *segment, end int64) {
	seg.end, seg.reach, seg.whole = min(seg.end, end), end, false
}

// claim decides who writes the next n bytes of seg. It returns how many bytes the decision is valid for, and whether
// seg writes them. Each byte is written only once, so the hash sees the same bytes as the readers. The number is
// negative if seg has reached its end.
func (p *plan) claim(seg *segment, n int64) (_ int64, mine bool) {
	end := seg.end
	if p.size >= 0 {
		end = min(end, p.size)
	}
	if seg.pos >= end {
		return -1, false
	}
	return p.claimAt(seg.pos, min(n, end-seg.pos))
}

// claimAt is claim for bytes that do not come in order.
func (p *plan) claimAt(off, n int64) (_ int64, mine bool) {
	if to := p.claimed.Reach(off); to > off {
		return min(n, to-off), false
	}
	n = min(n, p.claimed.Next(off)-off)
	p.claimed.Add(off, off+n)
	return n, true
}

// finish handles a regular end of a response for seg at offset at. If the request was for everything up to the end, at
// is the size of the blob, which may not have been known.
func (p *plan) finish(seg *segment, toEnd bool, at int64) error {
	if p.size < 0 && toEnd && at >= p.received.End() {
		p.size = at
	}
	if p.size >= 0 && seg.pos >= p.size || seg.pos >= seg.end {
		return nil
	}
	return fmt.Errorf("%s: ended after %d bytes: %w", p.ref, at, io.ErrUnexpectedEOF)
}

// resized returns the error for a source that reported two different sizes. One of them is wrong, so the received bytes
// cannot be trusted.
func resized(ref content.Ref, now, before int64) error {
	return content.Corrupt(ref, "has %d bytes, expected %d", now, before)
}

// pieceSize returns how many bytes the next connection requests at a time, so that all connections finish together.
func (p *plan) pieceSize() int64 {
	each := int64(p.speed.rate*pieceTime.Seconds()) / int64(max(1, p.speed.prior))
	longest := min(p.size/int64(2*p.speed.limit), each)
	share := (p.size - p.received.Total()) / int64(p.speed.limit)
	rounds := max(1, (share+longest/2)/max(1, longest))
	return (max(share/rounds, minPiece) + ProgressStep - 1) / ProgressStep * ProgressStep
}

// nextPiece returns a range for another connection. It is the first range that no segment will fetch, or else the
// second half of the longest segment. It is empty if another connection is not worthwhile.
func (p *plan) nextPiece() (at, end int64) {
	piece := p.pieceSize()
	if at, end = p.firstGap(); at < end {
		return at, min(end, at+piece)
	}
	var longest *segment
	rest := int64(2*minPiece - 1)
	for _, seg := range p.active {
		if n := min(seg.end, p.size) - seg.pos; n > rest {
			longest, rest = seg, n
		}
	}
	if longest == nil || !p.mayCut() {
		return 0, 0
	}
	p.waste.discarded += p.inFlight()
	at, end = longest.pos+min(piece, rest/2), longest.pos+rest
	longest.end = at
	return at, min(end, at+piece)
}

// addNoMore continues after an extra segment has failed that brought nothing. Another connection would probably fail
// too.
func (p *plan) addNoMore(failed *segment) {
	p.speed.width = max(1, p.requests())
	p.speed.limit = p.speed.width
	for _, seg := range p.active {
		if seg.end == failed.pos { // its request brings these bytes too
			seg.end = max(seg.end, min(seg.reach, p.gapEnd(failed.pos)))
		}
	}
}
