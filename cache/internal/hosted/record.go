package hosted

import (
	"encoding/binary"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// stored is a pin in memory. Its parts stay encoded until somebody asks for them: there may be hundreds of thousands of pins, each
// with a hundred parts.
type stored struct {
	Pin                 // without its parts
	parts  string       // see appendParts
	texts  *sharedTexts // that parts has numbers of; nil: parts has the texts themselves
	number uint64       // see item

	isCounted bool // towards the ceiling for pushed content
}

func newStored(p Pin) *stored {
	parts := string(appendParts(nil, p.Parts, nil))
	p.Parts = nil
	return &stored{Pin: p, parts: parts}
}

// each calls fn with the parts, until it returns false.
func (p *stored) each(fn func(Part) bool) {
	for r := (reader{p.parts, false, p.texts}); r.rest != ""; {
		if x := r.part(p.Ref); r.bad || !fn(x) {
			return
		}
	}
}

// pin returns the pin with its parts.
func (p *stored) pin() Pin {
	const usual = 5 // parts of a pin
	all := p.Pin
	all.Parts = make([]Part, 0, usual)
	p.each(func(x Part) bool { all.Parts = append(all.Parts, x); return true })
	return all
}

// sharedTexts are those that many pins have. Their numbers are in the records.
type sharedTexts struct {
	all     []string
	numbers map[string]uint64
}

func (t *sharedTexts) append(b []byte, text string) []byte {
	if t == nil {
		return appendText(b, text)
	}
	n, ok := t.numbers[text]
	if !ok {
		n = uint64(len(t.all))
		t.all, t.numbers[text] = append(t.all, text), n
	}
	return binary.AppendUvarint(b, n)
}

// appendRecord appends a pin in the form that decodeRecord reads.
func appendRecord(b []byte, p Pin, t *sharedTexts) []byte {
	b = t.append(b, p.Ref.Registry)
	b = t.append(b, p.Ref.Repo)
	b = appendText(b, p.Ref.Tag)
	b = appendText(b, p.Ref.Digest.Key())
	b = t.append(b, p.Owner)
	b = t.append(b, string(p.Unused))
	b = appendText(b, p.Subject.Key())
	b = order64.AppendUint64(b, uint64(p.At.UnixNano()))
	b = t.append(b, p.FormerTags)
	return appendParts(b, p.Parts, t)
}

func appendParts(b []byte, parts []Part, t *sharedTexts) []byte {
	for _, x := range parts {
		b = append(b, byte(x.Ref.Kind))
		b = appendText(b, x.Digest.Key())
		b = binary.AppendUvarint(b, uint64(x.Size))
		b = t.append(b, x.MediaType)
		if !x.Ref.Mutable() {
			b = append(b, 0)
			continue
		}
		b = append(b, 1)
		b = appendText(b, x.Ref.Tag)
		b = appendText(b, x.Ref.Digest.Key())
		b = order64.AppendUint64(b, uint64(x.AsOf.UnixNano()))
	}
	return b
}

func decodeRecord(record string, t *sharedTexts) (p *stored, ok bool) {
	r := reader{record, false, t}
	p = &stored{texts: t}
	p.Ref = content.Ref{Registry: r.shared(), Repo: r.shared(), Kind: content.KindManifest, Tag: r.text(), Digest: r.digest()}
	p.Owner, p.Unused, p.Subject, p.At = r.shared(), Unused(r.shared()), r.digest(), r.time()
	p.FormerTags = r.shared()
	p.parts = r.rest
	return p, !r.bad
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// reader reads values from the beginning of rest. If one is missing, bad is set and all further ones are zero.
type reader struct {
	rest  string
	bad   bool
	texts *sharedTexts
}

// part reads a part of a pin in the repository of ref.
func (r *reader) part(ref content.Ref) Part {
	x := Part{Ref: content.Ref{Registry: ref.Registry, Repo: ref.Repo, Kind: content.Kind(r.byte())}}
	x.Digest, x.Size, x.MediaType = r.digest(), int64(r.uvarint()), r.shared()
	x.Ref.Digest = x.Digest
	if r.byte() == 1 {
		x.Ref.Tag, x.Ref.Digest, x.AsOf = r.text(), r.digest(), r.time()
	}
	return x
}

// shared is one of the texts.
func (r *reader) shared() string {
	if r.texts == nil {
		return r.text()
	}
	n := r.uvarint()
	if r.bad = r.bad || n >= uint64(len(r.texts.all)); r.bad {
		return ""
	}
	return r.texts.all[n]
}

func (r *reader) take(n uint64) string {
	if r.bad = r.bad || n > uint64(len(r.rest)); r.bad {
		return ""
	}
	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint([]byte(r.rest[:min(len(r.rest), binary.MaxVarintLen64)]))
	r.bad = r.bad || n <= 0
	r.take(uint64(max(0, n)))
	return v
}

func (r *reader) text() string { return r.take(r.uvarint()) }

func (r *reader) byte() byte {
	if b := r.take(1); b != "" {
		return b[0]
	}
	return 0
}

func (r *reader) uint64() uint64 {
	if b := r.take(8); b != "" {
		return order64.Uint64([]byte(b))
	}
	return 0
}

func (r *reader) time() time.Time { return time.Unix(0, int64(r.uint64())).UTC() }

func (r *reader) digest() (d content.Digest) {
	key := r.text()
	if key == "\x00" {
		return d
	}
	d, _, ok := content.CutDigest(key)
	r.bad = r.bad || !ok
	return d
}
