package disk

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Partial is the file of an unfinished download, together with its map. The map lists the byte ranges that were
// received. Each record has a checksum of the bytes and one of itself. After a crash a range is used only if both
// match. So the map needs no sync, and a killed process loses only the bytes that it had not recorded.
type Partial struct {
	disk     *Store
	key      Key
	path     string
	limit    int64 // see firstLimit
	requests uint8 // how often the content had been requested when the download began
	Reopened bool  // it has bytes from an earlier download

	OnStall func(error) // is called if a write is stuck; optional

	mu       sync.Mutex // guards the fields below; locked only briefly
	logged   int64      // length of the map
	size     int64      // size of the blob; -1 if it is not known yet
	reserved int64      // bytes reserved in the index
	written  int64      // bytes written
}

const (
	// recordSize is the size of offset, length, checksum of the bytes and checksum of the record.
	recordSize = 8 + 8 + 4 + 4
	headerSize = 8 + 4
	// maxMapSize limits the map to 2.8 million ranges, which is more than any client requests.
	maxMapSize = 64 << 20
	// staleAfter is the age at which an unfinished download is deleted.
	staleAfter = 30 * 24 * time.Hour
)

// MapSuffix is added to the name of a partial file for the name of its map.
const MapSuffix = ".map"

// mapPath returns the path of a partial file's map.
func mapPath(path string) string { return path + MapSuffix }

// RegistryMark returns a number that distinguishes the partial files of different registries. They are never shared,
// because bytes from one registry do not prove that another one has them. It comes from a hash, so nobody can choose a
// registry's name to get the same number. It is part of the file's name.
func RegistryMark(registry string) uint64 {
	sum := sha256.Sum256([]byte(registry))
	return binary.LittleEndian.Uint64(sum[:]) | 1 // never 0, which stands for stored content
}

// StartPartial returns the partial file for k, with the bytes of an earlier download if there are any. size is -1 if
// the earlier download did not know it. The first write creates a new file.
func (d *Store) StartPartial(k Key) (p *Partial, stored Spans, size int64, err error) {
	if path, n, proven := d.Index.takePartial(k); path != "" {
		p = &Partial{disk: d, key: k, path: path, limit: NoEnd, size: -1, reserved: n, Reopened: true}
		if stored, err = p.reopen(proven); err == nil {
			return p, stored, p.size, nil
		}
		if Exhausted(err) { // not caused by the file
			d.Index.addPartial(k, n, p.reserved, path, proven)
			return nil, nil, -1, err
		}
		d.Log.Warn("removed an unfinished download that cannot be used", zap.Error(err))
		p.Discard()
	}
	name := fmt.Sprintf("%s-%x.%x", k.Digest.Hex(), k.Partial, d.serial.Add(1))
	path := filepath.Join(d.Root, "partial", k.Digest.Algorithm(), name)
	p = &Partial{disk: d, key: k, path: path, size: -1, logged: headerSize}
	p.limit = d.Index.firstLimit(k.Digest)
	p.requests = d.Index.requestsFor(k.Digest)
	return p, nil, -1, nil
}

// Limit returns the maximum size of the blob.
func (p *Partial) Limit() int64 { return p.limit }

// EnsureReserved reserves space for n more bytes, and reports whether there is enough. Nothing is reserved ahead, because that would
// evict content for bytes that may never arrive.
func (p *Partial) EnsureReserved(n int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.written += n
	if p.written > p.limit {
		return false
	}
	limit := int64(NoEnd)
	if p.size >= 0 {
		limit = p.size // bytes that are received twice need space only once
	}
	short := min(p.written, limit) - p.reserved
	return short <= 0 || p.reserve(short)
}

func (p *Partial) reserve(n int64) bool {
	ok := p.disk.Index.reserveFor(p.key.Digest, n)
	if ok {
		p.reserved += n
	}
	return ok
}

// AddRecord adds a received range to the map, together with the size of the blob if it is known. The map is open only
// for this moment, because there may be thousands of downloads. If the map cannot be written, this download continues,
// but a later one cannot resume it.
func (p *Partial) AddRecord(r Record) {
	p.mu.Lock()
	at, header := p.logged, mapHeader(p.size)
	p.logged += recordSize
	p.mu.Unlock()
	if at >= maxMapSize {
		return
	}
	f, err := p.disk.create(mapPath(p.path), os.O_WRONLY, p.OnStall)
	if err == nil {
		_, err = f.WriteAt(header, 0)
		if err == nil {
			_, err = f.WriteAt(r.encode(), at)
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		p.disk.Log.Debug("cannot write the map of an unfinished download", zap.Error(err))
	}
}

// NoteSize records the size of the blob.
func (p *Partial) NoteSize(size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.size = size
}

// mapHeader returns the header of a map. It has the size of the blob, or -1 if that is not known.
func mapHeader(size int64) []byte { return seal(binary.LittleEndian.AppendUint64(nil, uint64(size))) }

// Open opens the file for one reader. Each reader needs its own descriptor, because that has the read position.
func (p *Partial) Open() (File, error) { return p.disk.FS.OpenFile(p.path, os.O_RDONLY, 0) }

// OpenAnywhere is like Open, but also finds the file if it is at its final path already.
func (p *Partial) OpenAnywhere() (File, error) {
	if f, err := p.Open(); err == nil {
		return f, nil
	}
	return p.disk.FS.OpenFile(p.disk.Path(Key{Digest: p.key.Digest}), os.O_RDONLY, 0)
}

// OpenToWrite opens the file for one segment, and creates it if necessary.
func (p *Partial) OpenToWrite() (File, error) {
	return p.disk.create(p.path, os.O_WRONLY, p.OnStall)
}

// Discard deletes the partial file.
func (p *Partial) Discard() {
	p.disk.Index.Release(p.reserved)
	p.reserved = 0
	p.disk.Index.Unlink(p.path)
}

// Commit queues the file to be committed, with its current readers. The map is kept until then, so that a killed
// process can resume the complete download.
func (p *Partial) Commit(size int64, readers int, k Keeping) *Entry {
	if p.requests > 0 { // all requests that shared the download are one use, as they would be for a stored file
		p.disk.Index.resetRequests(p.key.Digest, p.requests)
	}
	return p.disk.Index.add(Key{Digest: p.key.Digest}, size, p.reserved, p.path, readers, k)
}

// CommitAs is Commit for content that was made here, and whose digest was not known before.
func (p *Partial) CommitAs(g content.Digest, size int64) {
	p.disk.Index.add(Key{Digest: g}, size, p.reserved, p.path, 0, Kept)
}

// Record is an entry of the map: the range of n bytes from off on, and their checksum.
type Record struct {
	Off, N int64
	Sum    uint32
}

// Add extends r by bytes that follow it.
func (r *Record) Add(p []byte) {
	r.N += int64(len(p))
	r.Sum = crc32.Update(r.Sum, castagnoli, p)
}

func (r Record) encode() []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, r) // fails only for types of no fixed size
	return seal(b)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// seal appends a checksum to b.
func seal(b []byte) []byte { return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)) }

// Span is the range of bytes from offset From up to, but not including, offset To.
type Span struct{ From, To int64 }

// NoEnd is the end of a range if the size is not known. No content is that long.
const NoEnd = math.MaxInt64

// Spans is a set of bytes. Its ranges are sorted, and they neither overlap nor touch.
type Spans []Span

// after returns the index of the first range that ends after off.
func (s Spans) after(off int64) int {
	return sort.Search(len(s), func(i int) bool { return s[i].To > off })
}

// Add adds the range of bytes from offset from up to, but not including, offset to.
func (s *Spans) Add(from, to int64) {
	if from >= to {
		return
	}
	lo := sort.Search(len(*s), func(i int) bool { return (*s)[i].To >= from })
	hi := lo
	for ; hi < len(*s) && (*s)[hi].From <= to; hi++ {
		from, to = min(from, (*s)[hi].From), max(to, (*s)[hi].To)
	}
	*s = slices.Replace(*s, lo, hi, Span{from, to})
}

// Reach returns the end of the range that contains off. If there is none, it returns off.
func (s Spans) Reach(off int64) int64 {
	if i := s.after(off); i < len(s) && s[i].From <= off {
		return s[i].To
	}
	return off
}

// Next returns the first offset in the set that is not below off, or NoEnd if there is none.
func (s Spans) Next(off int64) int64 {
	if i := s.after(off); i < len(s) {
		return max(off, s[i].From)
	}
	return NoEnd
}

// End returns the end of the last range, or 0 if the set is empty.
func (s Spans) End() int64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].To
}

// Total returns the number of bytes in the set.
func (s Spans) Total() (n int64) {
	for _, x := range s {
		n += x.To - x.From
	}
	return n
}

// DropUnsureEnd removes the last byte if the size of the blob is not known. A request for this byte shows where the
// blob ends. A request that begins after the end would get an error instead.
func (s *Spans) DropUnsureEnd(size int64) {
	if size >= 0 || len(*s) == 0 {
		return
	}
	last := &(*s)[len(*s)-1]
	if last.To--; last.From == last.To {
		*s = (*s)[:len(*s)-1]
	}
}
