package cache

import "github.com/tidepool-oci/tidepool/cache/base/keyed"

// KeyedList is a durable list with one entry for each key, whose copies can be merged in any order.
type KeyedList[E KeyedEntry[E]] = keyed.List[E]

// KeyedEntry is what a KeyedList has.
type KeyedEntry[E any] = keyed.Entry[E]

// OpenKeyedList reads a list from its file; with an empty path it has none. The list can be used even if there is an error, which says
// what could not be read.
func OpenKeyedList[E KeyedEntry[E]](path string) (*KeyedList[E], error) {
	return keyed.Open[E](path, nil)
}
