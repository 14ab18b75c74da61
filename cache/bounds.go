package cache

import "github.com/tidepool-oci/tidepool/cache/inflight"

// RankCopy records whether a copy of another member's blob could be fetched again from within this member's zone.
func (c wiring) RankCopy(d Digest, isInZone bool) { c.store.Disk.RankCopy(d, isInZone) }

// DocumentBudget returns the memory that manifests and lists in flight share.
func (c wiring) DocumentBudget() *inflight.Budget { return c.store.Disk.Documents }
