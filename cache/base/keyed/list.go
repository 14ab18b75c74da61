// Package keyed has a durable list with one entry for each key. Copies of it can be merged in any order, so that all members of a
// cluster can have it. Nothing is deleted from such a list: taking something back is an entry too.
package keyed

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Entry is what a list has. It is saved and sent as JSON, and is not changed once a list has it.
type Entry[E any] interface {
	// Key says which entries are about the same thing.
	Key() string
	// Check returns why an entry that was read or received cannot be used.
	Check() error
	// Merge returns the entry that counts of this one and another with the same key, whichever of them came first.
	Merge(other E) E
}

// table is the part of a list that lookups read.
type table[E any] struct {
	mu    sync.RWMutex
	byKey map[string]*item[E]
}

// list implements List.
type list[E Entry[E]] struct {
	file    file
	observe func(changed []E)
	change  atomic.Uint64 // the number of the last change

	table[E]                  // its mutex also guards the fields below
	peak      int             // the most entries that byKey has had
	ring      item[E]         // joins both ends of the items, which are ordered by their changes; its own change is 0
	sums      map[uint64]bool // of the items; nil until Unseen needs it
	forgotten recentSums
	sum       uint64
	changed   chan struct{}
}

type item[E any] struct {
	entry        E
	sum, change  uint64
	older, newer *item[E]
}

// Version says what a list has at one time.
type Version struct {
	Change uint64 // is greater after each change, and counts from the start of this process
	Sum    uint64 // is the same for lists with the same entries
}

// Open reads a list from its file; with an empty path it has none. The list can be used even if there is an error, which says what
// could not be read. observe gets all entries that are read or changed, before anybody else does; it may be nil, and must not use the list.
func Open[E Entry[E]](path string, observe func(changed []E)) (*List[E], error) {
	return OpenIn(machine{}, path, observe)
}

// OpenIn is Open with other files than those of the operating system.
func OpenIn[E Entry[E]](files Files, path string, observe func(changed []E)) (*List[E], error) {
	return open(files, path, observe, nil)
}

// OpenTrimmed is Open for a file that may have far more entries than are worth keeping. It calls trim after each batch of lines. trim may
// forget entries, so that they are never all in memory, but must not save the list.
func OpenTrimmed[E Entry[E]](path string, observe func(changed []E), trim func(*List[E])) (*List[E], error) {
	return open(machine{}, path, observe, trim)
}

func open[E Entry[E]](files Files, path string, observe func(changed []E), trim func(*List[E])) (*List[E], error) {
	l := &list[E]{observe: observe, changed: make(chan struct{})}
	l.byKey = map[string]*item[E]{}
	l.ring.older = &l.ring
	l.ring.newer = &l.ring
	l.file = file{Files: files, path: path, busy: make(chan struct{}, 1)}
	opened := facadeOf(l)
	switch {
	case path == "":
		return opened, nil
	case trim == nil:
		return opened, l.read(nil)
	}
	return opened, l.read(func() { trim(opened) })
}

// Merge adds entries, which count at once. It does not save them. The error names those that cannot be used; the others are added.
func (l *list[E]) Merge(entries ...E) (isNew bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var changed []E
	last := l.change.Load()
	for _, e := range entries {
		next, wrong := l.merged(e)
		if wrong != nil {
			err = errors.Join(err, fmt.Errorf("%q: %w", content.OneLine(e.Key()), wrong))
			continue
		}
		if l.put(next, last+1) {
			changed, last = append(changed, next.entry), last+1
		}
	}
	if len(changed) == 0 {
		return false, err
	}
	if l.observe != nil {
		l.observe(changed)
	}
	l.change.Store(last)
	close(l.changed)
	l.changed = make(chan struct{})
	return true, err
}

// merged returns what counts of an entry and the one that the list has.
func (l *list[E]) merged(e E) (item[E], error) {
	if err := e.Check(); err != nil {
		return item[E]{}, err
	}
	if at := l.byKey[e.Key()]; at != nil {
		e = at.entry.Merge(e)
	}
	line, err := encode(e)
	sum := sha256.Sum256(bytes.TrimSuffix(line, []byte("\n")))
	return item[E]{entry: e, sum: binary.BigEndian.Uint64(sum[:])}, err
}

// put reports whether an item differs from the one that it replaces.
func (l *list[E]) put(next item[E], change uint64) bool {
	key := next.entry.Key()
	if at := l.byKey[key]; at != nil {
		if at.sum == next.sum {
			return false
		}
		l.remove(key, at)
	}
	next.change = change
	next.older = l.ring.older
	next.newer = &l.ring
	next.older.newer = &next
	l.ring.older = &next
	l.byKey[key] = &next
	l.peak = max(l.peak, len(l.byKey))
	if l.sums != nil {
		l.sums[next.sum] = true
	}
	l.sum ^= next.sum
	return true
}

func (l *list[E]) remove(key string, at *item[E]) {
	at.older.newer = at.newer
	at.newer.older = at.older
	l.sum ^= at.sum
	delete(l.sums, at.sum)
	delete(l.byKey, key)
}

// Forget removes entries that are too old to matter. Other copies keep theirs, and so does the file until Save compacts it.
func (l *list[E]) Forget(keys ...string) {
	for _, key := range keys {
		l.ForgetIf(key, func(E) bool { return true })
	}
}

// ForgetIf is Forget for an entry that may have changed meanwhile. isOld must not use the list.
func (l *list[E]) ForgetIf(key string, isOld func(E) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.byKey[key]
	if at == nil || !isOld(at.entry) {
		return
	}
	l.remove(key, at)
	l.forgotten.add(at.sum)
	if len(l.byKey) < l.peak/4 { // a map never gives memory back
		l.byKey = maps.Collect(maps.All(l.byKey))
		l.peak = len(l.byKey)
		l.sums = nil
	}
}

// Since returns the entries that have changed after a change, the last one first, and the version that has them.
func (l *list[E]) Since(change uint64) (entries []E, v Version) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for at := l.ring.older; at.change > change; at = at.older {
		entries = append(entries, at.entry)
	}
	return entries, Version{l.change.Load(), l.sum}
}

// Version returns what the list has now.
func (l *list[E]) Version() Version {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return Version{l.change.Load(), l.sum}
}

// Change returns the number of the last change. It takes no lock.
func (l *list[E]) Change() uint64 { return l.change.Load() }

// Changed returns a channel that is closed at the next change.
func (l *list[E]) Changed() <-chan struct{} {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.changed
}

// Len returns the number of entries.
func (l *list[E]) Len() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.byKey)
}
