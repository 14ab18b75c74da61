package keyed

import (
	"errors"
	"iter"
)

// List has entries in memory and in a file. It must come from one of the Open functions. The methods of list, which does the work, have
// the details.
//
// List is a thin facade because Go compiles a generic type's methods again in every package that can reach an instantiation
// (golang/go#56718), and most packages can reach ten lists. This way, only the package that opens a list compiles the implementation.
// A generic interface would hide it too, but its wrappers take twice as long to compile as these functions.
type List[E Entry[E]] struct {
	untyped
	table *table[E] // lookups read it directly, because an indirect call would move their keys to the heap

	merge    func(...E) (bool, error)
	commit   func(...E) error
	forgetIf func(string, func(E) bool)
	since    func(uint64) ([]E, Version)
	changes  func(uint64) iter.Seq2[E, Version]
	encode   func([]E) []byte
	decode   func([]byte) ([]E, error)
}

// untyped has the methods of a List that do not mention the type of its entries.
type untyped interface {
	Len() int
	Forget(keys ...string)
	Version() Version
	Change() uint64
	Changed() <-chan struct{}
	Unseen(sums []uint64) (unseen []uint64)
	Save() error
	Unsaved() error
	Compact() error
	Rewrite() error
}

func facadeOf[E Entry[E]](l *list[E]) *List[E] {
	return &List[E]{untyped: l, table: &l.table,
		merge: l.Merge, commit: l.Commit, forgetIf: l.ForgetIf, since: l.Since, changes: l.Changes, encode: l.Encode, decode: l.Decode}
}

// Get returns the entry with a key.
func (l *List[E]) Get(key string) (e E, ok bool) {
	l.table.mu.RLock()
	defer l.table.mu.RUnlock()
	if at := l.table.byKey[key]; at != nil {
		return at.entry, true
	}
	return e, false
}

// Lookup is Get for a key that the caller has built without allocating a string. It returns the zero entry if there is none.
func Lookup[E Entry[E]](l *List[E], key []byte) (e E) {
	l.table.mu.RLock()
	defer l.table.mu.RUnlock()
	if at := l.table.byKey[string(key)]; at != nil {
		return at.entry
	}
	return e
}

// All returns all entries, the last change first.
func (l *List[E]) All() []E {
	all, _ := l.since(0)
	return all
}

// Add is Merge that returns when the entries are on disk. They count even if they cannot be saved.
func (l *List[E]) Add(entries ...E) (isNew bool, err error) {
	isNew, err = l.merge(entries...)
	return isNew, errors.Join(err, l.Save())
}

func (l *List[E]) Merge(entries ...E) (isNew bool, err error)   { return l.merge(entries...) }
func (l *List[E]) Commit(entries ...E) error                    { return l.commit(entries...) }
func (l *List[E]) ForgetIf(key string, isOld func(E) bool)      { l.forgetIf(key, isOld) }
func (l *List[E]) Since(change uint64) (entries []E, v Version) { return l.since(change) }
func (l *List[E]) Changes(after uint64) iter.Seq2[E, Version]   { return l.changes(after) }
func (l *List[E]) Encode(entries []E) []byte                    { return l.encode(entries) }
func (l *List[E]) Decode(text []byte) (entries []E, err error)  { return l.decode(text) }
