package store

import (
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// A delta contains everything that is new in its layer, so a purge of the layer has to find and delete its deltas too.

// deltasHint begins the keys of the hints that list the stored deltas of a layer.
const deltasHint = "deltas\x00"

// maxDeltasOfLayer is how many deltas are listed for one layer. Older ones are left to eviction.
const maxDeltasOfLayer = 32

// RecordDelta records that a delta of a layer is stored.
func (s *Store) RecordDelta(layer, delta Digest) {
	key := deltasHint + layer.Key()
	listed := strings.Fields(s.Catalog.Hint(key))
	if slices.Contains(listed, delta.String()) {
		return
	}
	listed = append(listed, delta.String())
	s.Catalog.LeaveHint(key, strings.Join(listed[max(0, len(listed)-maxDeltasOfLayer):], " "))
}

// RemoveDeltas deletes the deltas of a layer, including partial downloads from a registry.
func (s *Store) RemoveDeltas(layer Digest, registry string) {
	key := deltasHint + layer.Key()
	listed := s.Catalog.Hint(key)
	for text := range strings.FieldsSeq(listed) {
		if d, err := content.ParseDigest(text); err == nil {
			s.Disk.Remove(disk.Key{Digest: d})
			s.Disk.Remove(disk.Key{Digest: d, Partial: disk.RegistryMark(registry)})
		}
	}
	if listed != "" {
		s.Catalog.LeaveHint(key, "")
	}
}
