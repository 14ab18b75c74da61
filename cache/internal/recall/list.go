package recall

import (
	"cmp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
)

// List has all records, in memory and in a file.
type List struct {
	*keyed.List[Record]
	Current atomic.Pointer[Set] // what is refused; nil if nothing is recalled

	now func() time.Time
}

// Open reads the list from its file, see keyed.Open. changed is called after each later change of what is refused, and must not use the list.
func Open(path string, now func() time.Time, changed func(before, after *Set)) (l *List, err error) {
	l = &List{now: now}
	all := map[string]Record{}
	l.List, err = keyed.Open(path, func(records []Record) {
		for _, r := range records {
			all[r.Digest] = r
		}
		after := newSet(all, now())
		before := l.Current.Swap(after)
		if l.List != nil {
			changed(before, after)
		}
	})
	return l, err
}

// With returns what would be refused with some more records.
func (l *List) With(records ...Record) *Set {
	all := map[string]Record{}
	for _, r := range append(l.All(), records...) {
		if was, known := all[r.Digest]; known {
			r = was.Merge(r)
		}
		all[r.Digest] = r
	}
	return newSet(all, l.now())
}

// Records returns all records, those that were undone too, the newest first.
func (l *List) Records() []Record {
	all := l.All()
	content.SortBy(all, func(a, b Record) int {
		return cmp.Or(b.At.Compare(a.At), strings.Compare(a.Digest, b.Digest))
	})
	return all
}
