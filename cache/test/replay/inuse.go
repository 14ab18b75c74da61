package replay

import (
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/inuse"
)

// ranking holds the images in use of a replay.
type ranking struct {
	planner *inuse.Planner
	records map[content.Digest]*inuse.Record
	sizes   map[content.Digest]int64
	pulls   int // since the last plan
	planned time.Time
	isBulk  bool // the current client
}

// recordsPerPull slows planning down as a server does when it has many images: one plan for every len(records)/recordsPerPull pulls.
const recordsPerPull = 20

// Pulled records that the parts which were just requested make up an image, its manifest first. As in a server, regularly used images
// are then protected, and completed if they have lost parts. Pulled returns what was downloaded for that.
func (d *Disk) Pulled(at time.Time, parts ...content.Digest) (completed []content.Digest, err error) {
	r := d.ranking
	r.recordUse(at, parts)
	if r.pulls++; r.pulls < len(r.records)/recordsPerPull && at.Sub(r.planned) < time.Hour {
		return nil, nil
	}
	r.pulls = 0
	r.planned = at
	for _, x := range inuse.Obsolete(slices.Collect(maps.Values(r.records)), at) {
		delete(r.records, x.Digest)
	}
	r.planner.Update(slices.Collect(maps.Values(r.records)), at)
	for _, part := range r.planner.ToFetch() {
		if d.store.Holds(part.Digest) {
			continue
		}
		if _, err := d.request(part.Digest, part.Size, disk.Other); err != nil {
			return completed, err
		}
		completed = append(completed, part.Digest)
	}
	return completed, nil
}

func (r *ranking) recordUse(at time.Time, parts []content.Digest) {
	image := parts[0]
	x := r.records[image]
	first := at
	if r.isBulk {
		first = inuse.BulkFirst(at)
	}
	switch {
	case r.isBulk && inuse.IgnoresBulkReads(x):
		return
	case x == nil:
		x = &inuse.Record{Registry: registry, Digest: image, First: first}
		x.Stored = inuse.Stored{Complete: image, Manifests: 1, Blobs: len(parts) - 1, Parts: slices.Clone(parts)}
		for _, part := range parts {
			x.Stored.Sizes = append(x.Stored.Sizes, r.sizes[part])
		}
		r.records[image] = x
	case r.isBulk:
	case x.IsDue(x.Used, at):
		x.Uses++
	default:
		return
	}
	x.First = system.Earlier(x.First, first)
	x.Used = at
	x.Versions = []inuse.Version{{Digest: image, Used: at}}
}
