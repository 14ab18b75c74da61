package hosted

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"hash/fnv"
	"io/fs"
	"slices"
	"sort"
	"strings"
	"unsafe"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The saved index has all pins in one file, in a form in which they can be found without reading the others. It may be lost or
// old: the names of the pins' own files say which pins exist.
//
//	names    the name of each pin's file, sorted
//	files    for each name: the size and time of the file, and where its record ends
//	keys     hashes of names and digests, sorted, each with the number of a pin that has it
//	texts    that many pins have
//	records  the pins, see record.go

const (
	savedName  = "pins.index"
	savedMagic = "tidepool pins 4\n"
	// maxSaved is far more than the index of a million images needs.
	maxSaved = 4 << 30
	// saveAfter is how many changed pins are read one by one after a crash.
	saveAfter = 2000

	fileSize, keySize = 3 * 8, 2 * 8
)

var order64 = binary.LittleEndian

// savedPins is the saved index. While the one in memory is built, which takes seconds if there are many pins, it answers the questions
// of pulls.
type savedPins struct {
	names, places, keys, records string        // as in the file
	texts                        *sharedTexts  // the pins in memory need them later
	files                        []fs.DirEntry // of each pin; nil: it is gone
	more                         []*stored     // that are not in the index
}

// Save writes the index, if enough has changed since it was written, or in any case if the process ends. It also records the time.
func (s *Pins) Save(end bool) {
	s.Wait()
	s.clock.save()
	changes := s.Changes()
	if changes == s.saved || !end && changes-s.saved < saveAfter {
		return
	}
	if err := s.disk.ReplaceFile(s.disk.In(savedName), s.encodeIndex()); err != nil {
		s.log.Warn("the next start takes longer, because the index of the pins cannot be written", zap.Error(err))
		return
	}
	s.saved = changes
}

func (s *Pins) encodeIndex() []byte {
	type file struct {
		name fileName
		pin  *stored
	}
	type hashed struct{ hash, pin uint64 }
	var files []file
	for _, p := range s.list(nil) {
		files = append(files, file{p.fileName(), p})
	}
	slices.SortFunc(files, func(a, b file) int { return bytes.Compare(a.name[:], b.name[:]) })
	var names, sizes, records []byte
	shared := &sharedTexts{numbers: map[string]uint64{}}
	var keys []hashed
	n := uint64(0)
	for _, f := range files {
		p := f.pin.pin()
		fi, err := s.disk.FS.Lstat(s.path(p))
		if err != nil {
			continue // it was changed in the meantime
		}
		records = appendRecord(records, p, shared)
		names = append(names, f.name[:]...)
		for _, x := range []uint64{uint64(fi.Size()), uint64(fi.ModTime().UnixNano()), uint64(len(records))} {
			sizes = order64.AppendUint64(sizes, x)
		}
		for _, hash := range hashesOf(f.pin) {
			keys = append(keys, hashed{hash, n})
		}
		n++
	}
	slices.SortFunc(keys, func(a, b hashed) int { return cmp.Compare(a.hash, b.hash) })
	b := append(make([]byte, 0, len(savedMagic)+3*8+len(names)+len(sizes)+len(keys)*keySize+2*len(records)), savedMagic...)
	for _, x := range []int{int(n), len(keys), len(shared.all)} {
		b = order64.AppendUint64(b, uint64(x))
	}
	b = append(append(b, names...), sizes...)
	for _, k := range keys {
		b = order64.AppendUint64(order64.AppendUint64(b, k.hash), k.pin)
	}
	for _, text := range shared.all {
		b = appendText(b, text)
	}
	b = append(b, records...)
	return order64.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// hashesOf returns the hashes by which a pin is found: of its name, and of the names and digests of its parts.
func hashesOf(p *stored) (hashes []uint64) {
	for k := range p.keys {
		if k.by >= byName {
			hashes = append(hashes, hashOf(p.Ref, k))
		}
	}
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

func hashOf(repo content.Ref, k key) uint64 {
	name := k.text
	if !k.digest.IsZero() {
		name = k.digest.Key()
	}
	h := fnv.New64a()
	for _, text := range []string{repo.Registry, repo.Repo, name} {
		_, _ = h.Write(append([]byte(text), 0)) // never fails
	}
	return h.Sum64()
}

// readSaved reads the saved index. If there is none that is whole, it returns an empty one.
func (s *Pins) readSaved() *savedPins {
	k := &savedPins{}
	b, err := s.disk.ReadFile(s.disk.In(savedName), maxSaved)
	if errors.Is(err, fs.ErrNotExist) {
		return k
	}
	body, ok := bytes.CutPrefix(b, []byte(savedMagic))
	if err != nil || !ok || len(body) < 3*8+4 || crc32.ChecksumIEEE(b[:len(b)-4]) != order64.Uint32(b[len(b)-4:]) {
		s.log.Info("the index of the pins cannot be used; their files are read", zap.Error(err))
		return k
	}
	r := reader{rest: unsafe.String(&body[0], len(body)-4)} // nobody changes it, and a copy would delay the first answer
	pins, keys, texts := r.uint64(), r.uint64(), r.uint64()
	k.names, k.places, k.keys = r.take(pins*uint64(len(fileName{}))), r.take(pins*fileSize), r.take(keys*keySize)
	k.texts = &sharedTexts{all: make([]string, texts)}
	for i := range k.texts.all {
		k.texts.all[i] = strings.Clone(r.text())
	}
	k.records = r.rest
	return k
}

func (k *savedPins) len() int { return len(k.places) / fileSize }

// number returns the number at a place of the index.
func number(s string, at int) uint64 { return order64.Uint64([]byte(s[at : at+8])) }

// match finds the file of each pin, and returns those that are not in the index.
func (k *savedPins) match(files []fs.DirEntry) (others []fs.DirEntry) {
	k.files = make([]fs.DirEntry, k.len())
	const size = len(fileName{})
	for _, f := range files {
		b, _ := hex.DecodeString(strings.TrimSuffix(f.Name(), pinSuffix))
		name := string(b)
		i, found := sort.Find(k.len(), func(i int) int { return strings.Compare(name, k.names[i*size:][:size]) })
		if found && f.Name() == hex.EncodeToString(b)+pinSuffix { // a copy that somebody made has a similar name
			k.files[i] = f
		} else {
			others = append(others, f)
		}
	}
	return others
}

// current returns the i-th pin, if its file has not changed since the index was saved.
func (k *savedPins) current(i int, f fs.DirEntry) (p *stored, ok bool) {
	if i >= k.len() {
		return p, false
	}
	fi, err := f.Info()
	if err != nil || !fi.Mode().IsRegular() || uint64(fi.Size()) != number(k.places, i*fileSize) ||
		uint64(fi.ModTime().UnixNano()) != number(k.places, i*fileSize+8) {
		return p, false
	}
	return k.pin(i)
}

// pin returns the i-th pin.
func (k *savedPins) pin(i int) (p *stored, ok bool) {
	begin, end := uint64(0), number(k.places, i*fileSize+16)
	if i > 0 {
		begin = number(k.places, (i-1)*fileSize+16)
	}
	return decodeRecord(strings.Clone(k.records[begin:end]), k.texts)
}

// in calls fn with the pins of a repository that have a name or digest, until fn returns false.
func (k *savedPins) in(repo content.Ref, has key, fn func(*stored) bool) {
	goOn := true
	try := func(p *stored) { goOn = !p.has(repo, has) || fn(p) }
	hash, n := hashOf(repo, has), len(k.keys)/keySize
	i := sort.Search(n, func(i int) bool { return number(k.keys, i*keySize) >= hash })
	for ; goOn && i < n && number(k.keys, i*keySize) == hash; i++ {
		at := int(number(k.keys, i*keySize+8))
		if p, ok := k.pin(at); ok && k.files[at] != nil {
			try(p)
		}
	}
	for i := 0; goOn && i < len(k.more); i++ {
		try(k.more[i])
	}
}
