package download

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// This file is about clients that request several ranges at once. Partial pulls of zstd:chunked images do so with up to
// a thousand ranges.

// joinParts is the largest distance of two ranges that are fetched by one request. Over most lines it takes less time
// than another request.
const joinParts = 128 << 10

// joined returns parts as sorted ranges, and joins those that are near each other.
func joined(parts []content.Part) (all disk.Spans) {
	parts = slices.SortedFunc(slices.Values(parts), func(a, b content.Part) int { return cmp.Compare(a.Off, b.Off) })
	for _, p := range parts {
		last := len(all) - 1
		if last >= 0 && p.Off-all[last].To <= joinParts {
			all[last].To = max(all[last].To, p.Off+p.N)
			continue
		}
		all = append(all, disk.Span{From: p.Off, To: p.Off + p.N})
	}
	return all
}

const (
	// maxParts is how many ranges one request asks for. More would not fit into the header that many servers accept.
	maxParts = 128
	// maxSideBySide is how many requests run at a time if each can ask for one range only.
	maxSideBySide = 32
)

// needParts plans ranges that a reader will read later.
func (p *plan) needParts(parts disk.Spans) {
	if p.noRanges || p.fetchAll || p.size < 0 {
		return
	}
	most, joint := maxSideBySide-p.requests(), p.together && !p.oneByOne
	if joint {
		most = maxParts
	}
	if joint && slices.ContainsFunc(p.active, func(seg *segment) bool { return seg.joint && !seg.answered }) {
		return // its answer shows whether the source supports this
	}
	for _, part := range parts {
		for at := p.missing(part.From); at < part.To && most > 0; most-- {
			seg := &segment{pos: at, end: min(part.To, p.gapEnd(at)), extra: true, joint: joint}
			p.add(seg)
			at = p.missing(seg.end)
		}
	}
}

// fetchParts downloads segments by one request. If that fails, each is requested by itself.
func (f *download) fetchParts(more content.Ranges, segs []*segment) {
	err := f.copyParts(more, segs)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.plan.drop(segs...)
	f.plan.oneByOne = f.plan.oneByOne || err != nil
	f.next()
}

func (f *download) copyParts(more content.Ranges, segs []*segment) error {
	parts := make([]content.Part, len(segs))
	for i, r := range segs {
		parts[i] = content.Part{Off: r.pos, N: r.end - r.pos}
	}
	answer, err := more.OpenParts(f.req.Context(f.ctx), parts)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Close() }()
	f.mu.Lock()
	for _, r := range segs {
		r.answered = true
	}
	f.broadcast()
	f.mu.Unlock()
	for i, r := range segs {
		part, body, err := answer.Next()
		if err == nil && part != parts[i] {
			err = fmt.Errorf("%s: received the range %+v, requested %+v: %w", f.req.Ref, part, parts[i], content.ErrUnavailable)
		}
		if err == nil {
			err = f.copyPart(&request{segment: r}, body)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// copyPart writes body, the bytes of r, into the file.
func (f *download) copyPart(r *request, body io.Reader) error {
	if err := f.openFile(r); err != nil {
		return err
	}
	answer := content.Answer{Size: -1, Off: r.pos, Body: io.NopCloser(body)}
	_, _, err := f.copyBody(r, &response{Answer: answer, pos: r.pos, end: r.end})
	if err == nil || errors.Is(err, errEnough) {
		return f.closeFile(r)
	}
	return errors.Join(err, f.closeFile(r))
}

// missing returns the ranges that have not arrived. See content.Request.
func (f *download) missing(size int64) (parts []content.Part) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for at := f.plan.received.Reach(0); at < size; {
		end := min(size, f.plan.received.Next(at))
		parts = append(parts, content.Part{Off: at, N: end - at})
		at = f.plan.received.Reach(end)
	}
	return parts
}

// copyPieces writes pieces into the file. Bytes that another request writes are left out.
func (f *download) copyPieces(r *request, pieces content.Pieces) (got int64, err error) {
	for err == nil {
		var off int64
		var p []byte
		off, p, err = pieces.Next()
		f.all.Fetched.Add(uint64(len(p)))
		new, e := f.putPiece(r, off, p)
		got += new
		if e != nil {
			return got, e
		}
	}
	if err != io.EOF {
		return got, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	r.pos = max(r.pos, min(r.end, f.plan.size))
	return got, nil
}

// putPiece is put for bytes that do not come in order.
func (f *download) putPiece(r *request, off int64, p []byte) (got int64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(p) > 0 {
		n, mine := f.plan.claimAt(off, int64(len(p)))
		if mine {
			if err := f.write(r, off, p[:n]); err != nil {
				return got, err
			}
			got += n
			f.plan.received.Add(off, off+n)
			r.pos = max(r.pos, min(r.end, f.plan.received.Reach(r.pos)))
			f.notifyReaders()
		}
		off, p = off+n, p[n:]
	}
	return got, nil
}
