package bounded

import "hash/maphash"

// Fingerprint stands in for a large key in a map that every pull adds to. It is a fraction of the size of a content.Ref, and keeps no
// request alive. Two keys collide about once in 10^15 lookups of a full map, so use it only where that would skip a harmless step.
type Fingerprint uint64

var seed = maphash.MakeSeed()

// FingerprintOf returns the same value for equal keys, within this process.
func FingerprintOf[K comparable](key K) Fingerprint {
	return Fingerprint(maphash.Comparable(seed, key))
}
