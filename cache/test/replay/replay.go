// Package replay sends a list of requests through the disk tier without any content, to measure what the eviction keeps. It
// is for bench/policy, which cannot import the disk tier itself.
package replay

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/inuse"
)

// Disk is a disk tier whose files have a size and no bytes.
type Disk struct {
	store   *disk.Store
	ranking *ranking // a pointer, so that Disk stays comparable
}

// registry is what all content comes from.
const registry = "trace.test"

// New returns an empty disk tier with this budget in bytes. dir is an empty directory for its lock.
func New(ctx context.Context, dir string, budget int64) (*Disk, error) {
	d, err := disk.OpenStore(dir, budget, &sizesOnly{sizes: map[string]int64{}}, zap.NewNop())
	if err != nil {
		return nil, err
	}
	d.Scan(ctx)
	planner := inuse.NewPlanner(d, func(content.Ref) bool { return true })
	return &Disk{d, &ranking{planner: planner, records: map[content.Digest]*inuse.Record{}, sizes: map[content.Digest]int64{}}}, nil
}

// Close releases the directory.
func (d *Disk) Close() error { return d.store.Close() }

// SetBulk says whether the following requests and pulls are those of a scanner or a copying tool. At first they are a runtime's.
func (d *Disk) SetBulk(isBulk bool) { d.ranking.isBulk = isBulk }

// Request does what the cache does for a client that pulls a blob: it reads the stored file, or downloads it and stores it if
// the disk tier takes it. It reports whether the blob was stored.
func (d *Disk) Request(g content.Digest, size int64) (hit bool, err error) {
	if d.ranking.isBulk {
		return d.request(g, size, disk.Bulk)
	}
	return d.request(g, size, disk.Runtime)
}

func (d *Disk) request(g content.Digest, size int64, client disk.Client) (hit bool, err error) {
	d.ranking.sizes[g] = size
	d.store.Request(g, false)
	if f, ok := d.store.Open(g); ok {
		return true, f.Close()
	}
	d.store.NoteClient(g, client)
	p, _, _, err := d.store.StartPartial(disk.Key{Digest: g, Partial: disk.RegistryMark(registry)})
	if err != nil {
		return false, err
	}
	if size > min(p.Limit(), d.store.Limit()) || !p.EnsureReserved(size) {
		p.Discard()
		return false, nil
	}
	f, err := p.OpenToWrite()
	if err == nil {
		_, err = f.WriteAt([]byte{0}, size-1)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return false, err
	}
	p.Commit(size, 0, disk.Kept)
	d.store.CommitOnce()
	return false, d.store.Health()
}
