package roster

import (
	"fmt"
	"hash/fnv"
	"slices"
)

// Two members compare their rosters without sending them. Sum says whether a difference matters to a claim, and Digest where it is.

// Digest divides all records into buckets by their IDs, and has a checksum for each bucket. The zero Digest is that of an empty roster.
type Digest [32]uint32

// Sum is equal at members that wait for the same members, and have the same records of them.
func (r *Roster) Sum() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sum
}

// Digest is equal at members that have the same records, including those of members that are gone.
func (r *Roster) Digest() Digest {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.digest
}

// Differing returns the records in the buckets that differ from another member's digest.
func (r *Roster) Differing(theirs Digest) []Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	if theirs == r.digest {
		return nil
	}
	return slices.DeleteFunc(r.sorted(), func(x Record) bool { return theirs[x.bucket()] == r.digest[x.bucket()] })
}

// toggleChecksums adds a record to the sum and the digest, or removes it again. r.mu is held.
func (r *Roster) toggleChecksums(x Record) {
	h := fnv.New64a()
	fmt.Fprintln(h, x.Name, x.Disk, x.Version, x.Apart.To.UnixMicro())
	if !x.IsGone() {
		r.sum ^= h.Sum64()
	}
	fmt.Fprintln(h, x.Lost.IsZero()) // not the time, which each member has of its own
	r.digest[x.bucket()] ^= uint32(h.Sum64() >> 32)
}

func (id ID) bucket() int {
	h := fnv.New32a()
	fmt.Fprintln(h, id.Name, id.Disk)
	return int(h.Sum32() % uint32(len(Digest{})))
}
