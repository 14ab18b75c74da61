package replay

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/inuse"
)

// Every pulled image is in use, and the disk evicts images in use by their rank. A trace says neither which blobs make up an image nor
// when they were requested, so each blob counts as an image, and requests arrive at a steady rate.
const (
	requestInterval = 3 * time.Second
	// minRankInterval is the least number of requests between two rankings. Like a server, a replay ranks many images less often.
	minRankInterval = 20
)

// ranking has the uses of all content in a replay.
type ranking struct {
	now      time.Time
	records  map[content.Digest]*inuse.Record
	stored   map[content.Digest]bool // at the last ranking, or requested since
	requests int                     // since the last ranking
}

// recordUse records a request, and now and then tells the disk which content to evict last.
func (d *Disk) recordUse(g content.Digest) {
	r := d.ranking
	r.now = r.now.Add(requestInterval)
	if x := r.records[g]; x == nil {
		r.records[g] = &inuse.Record{First: r.now, Used: r.now}
	} else if x.IsDue(x.Used, r.now) {
		x.Used, x.Uses = r.now, x.Uses+1
	}
	r.stored[g] = true
	if r.requests++; r.requests < max(minRankInterval, len(r.stored)/10) {
		return
	}
	r.requests = 0
	type image struct {
		parts []content.Digest
		worth int64
	}
	var ranked []image
	for g := range r.stored {
		if d.store.Holds(g) {
			ranked = append(ranked, image{[]content.Digest{g}, r.records[g].Worth()})
		} else {
			delete(r.stored, g)
		}
	}
	slices.SortFunc(ranked, func(a, b image) int {
		if a.worth != b.worth {
			return cmp.Compare(b.worth, a.worth)
		}
		return cmp.Compare(a.parts[0].Key(), b.parts[0].Key())
	})
	images := make([][]content.Digest, len(ranked))
	for i, x := range ranked {
		images[i] = x.parts
	}
	d.store.Prefer(images)
}
