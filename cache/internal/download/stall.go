package download

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A stuck write may mean a frozen disk, or only a slow one. Clients continue without the file in either case. Background work has no
// reason to hurry, so it waits for the disk, and then finishes the files that clients have left.

// abandonFile lets the readers continue without the file, because a write to it is stuck. The download itself ends only when that write
// returns, so it must not be found any more.
func (f *download) abandonFile(stall error) {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.all.removeDownload(f)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stall = fmt.Errorf("%w: %w", content.ErrNoRoom, stall)
	f.err = cmp.Or(f.err, f.stall)
	f.broadcast()
}

func (f *download) hasStalled() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stall != nil
}

// outlastStall is for background work whose download has no file. If a stuck write is the reason, it waits for the disk and returns errAgain.
func (b *Blob) outlastStall(ctx context.Context) error {
	d, ok := b.source.(*downloadReader)
	if !ok || !d.hasStalled() {
		return fmt.Errorf("%s: %w", b.req.Ref, content.ErrNoRoom)
	}
	select {
	case <-d.released: // The next download resumes its file.
		return cmp.Or(b.all.Disk.AwaitWrites(ctx), errAgain)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refillIfAbandoned completes the file of an ended download that its clients have left because of a stuck write. A download that began
// during the stall has no file, and is left to the completion of images in use, because any number of those may pile up.
func (f *download) refillIfAbandoned() {
	f.mu.Lock()
	wasAbandoned := f.stall != nil && f.part != nil
	wasForClient := f.plan.fetchAll && !f.readers.prefetchOnly
	f.mu.Unlock()
	if !wasAbandoned || !wasForClient {
		return
	}
	req := f.req
	req.LiveUrgency = nil
	req.LiveDirect = nil
	b := f.all.NewBlob(req.WithUrgency(content.Warming), -1, nil)
	_ = b.Prove(context.WithoutCancel(f.ctx)) // The download logs its failure.
	_ = b.Close()
}
