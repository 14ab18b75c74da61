package claims

import (
	"encoding/binary"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// sumOf returns a number that is equal for equal versions, in any order.
func sumOf(versions []cache.Version) (sum uint64) {
	var b []byte
	for _, v := range versions {
		b = append(append(append(b[:0], v.Owner...), v.Tag...), v.Digest.Key()...)
		b = binary.BigEndian.AppendUint64(b, uint64(v.At.UnixNano()))
		if v.Removed {
			b = append(b, 1)
		}
		sum += xxhash.Sum64(b)
	}
	return sum
}

// latest has the time of the latest entry of each name. A pin and a removal of the same name are two entries.
type latest map[entryName]time.Time

type entryName struct {
	owner, tag string
	digest     content.Digest
	removed    bool
}

func nameOf(v cache.Version) entryName {
	if v.Tag != "" {
		v.Digest = content.Digest{}
	}
	return entryName{v.Owner, v.Tag, v.Digest, v.Removed}
}

func latestIn(lists ...[]cache.Version) latest {
	all := latest{}
	for _, list := range lists {
		for _, v := range list {
			all[nameOf(v)] = system.Later(all[nameOf(v)], v.At)
		}
	}
	return all
}

// isRemoved reports whether v is a pin whose name or whose manifest was removed since.
func (l latest) isRemoved(v cache.Version) bool {
	byName, byDigest := nameOf(v), entryName{owner: cache.PushOwner, digest: v.Digest, removed: true}
	byName.removed = true
	return !v.Removed && (!v.At.After(l[byName]) || v.Owner == cache.PushOwner && !v.At.After(l[byDigest]))
}

// lacks returns those of some versions that are later than the entries of l.
func (l latest) lacks(versions []cache.Version) (lacking []cache.Version) {
	for _, v := range versions {
		if v.At.After(l[nameOf(v)]) && !l.isRemoved(v) {
			lacking = append(lacking, v)
		}
	}
	return lacking
}

// latestOf returns the time of the latest of some entries.
func latestOf(e cache.Entries) (at time.Time) {
	for _, p := range e.Pins {
		at = system.Later(at, p.At)
	}
	for _, x := range e.Removals {
		at = system.Later(at, x.At)
	}
	return at
}
