package recall

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
)

// List has all records, in memory and in a file.
type List struct {
	*keyed.List[Record]
	Inherited *keyed.List[Inherited]
	Current   atomic.Pointer[Set] // what is refused; nil if nothing is recalled

	now func() time.Time
}

// Open reads the list from its file, see keyed.Open. changed is called after each later change of what is refused, and must not use the list.
func Open(path string, now func() time.Time, changed func(before, after *Set)) (l *List, err error) {
	l = &List{now: now}
	var mu sync.Mutex // the two lists change independently
	own := map[string]Record{}
	inherited := map[string]Inherited{}
	update := func(ownChanges []Record, inheritedChanges []Inherited) {
		mu.Lock()
		defer mu.Unlock()
		for _, r := range ownChanges {
			own[r.Key()] = r
		}
		for _, x := range inheritedChanges {
			inherited[x.Key()] = x
		}
		after := combine(own, inherited, now())
		before := l.Current.Swap(after)
		if l.List != nil {
			changed(before, after)
		}
	}
	inheritedPath := ""
	if path != "" {
		inheritedPath = filepath.Join(filepath.Dir(path), "upstream-"+filepath.Base(path))
	}
	var inheritedErr error
	l.Inherited, inheritedErr = keyed.Open(inheritedPath, func(changes []Inherited) { update(nil, changes) })
	l.List, err = keyed.Open(path, func(changes []Record) { update(changes, nil) })
	return l, errors.Join(err, inheritedErr)
}

// Change returns a number that grows with each change of either list.
func (l *List) Change() uint64 { return l.List.Change() + l.Inherited.Change() }

// With returns what would be refused with some more records.
func (l *List) With(records ...Record) *Set {
	all := map[string]Record{}
	for _, r := range append(l.All(), records...) {
		if was, known := all[r.Digest]; known {
			r = was.Merge(r)
		}
		all[r.Digest] = r
	}
	inherited := map[string]Inherited{}
	for _, x := range l.Inherited.All() {
		inherited[x.Key()] = x
	}
	return combine(all, inherited, l.now())
}

// Records returns all records, those that were undone too, the newest first.
func (l *List) Records() []Record {
	all := l.All()
	slices.SortStableFunc(all, func(a, b Record) int {
		return cmp.Or(b.At.Compare(a.At), strings.Compare(a.Digest, b.Digest))
	})
	return all
}
