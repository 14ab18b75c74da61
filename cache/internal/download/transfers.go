package download

import (
	"context"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// GoUnlessStored calls fn in the background, unless the content of ref is stored or being downloaded.
func (all *Downloads) GoUnlessStored(ref content.Ref, fn func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if !all.closed && all.running[keyOf(ref)] == nil && !all.Disk.Has(disk.Key{Digest: ref.Digest}) {
		all.background.Go(fn)
	}
}

// Running returns the number of running downloads.
func (all *Downloads) Running() int {
	all.mu.Lock()
	defer all.mu.Unlock()
	n := len(all.running)
	for _, list := range all.windows {
		n += len(list)
	}
	return n
}

// Transfer is a running download of a blob.
type Transfer struct {
	Ref      content.Ref // the request that started it
	Size     int64
	Received int64
}

// Transfers returns the running downloads whose size is known.
func (all *Downloads) Transfers() (list []Transfer) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, f := range all.running {
		f.mu.Lock()
		if f.plan.size > 0 && (len(f.readers.all) > 0 || f.plan.fetchAll) {
			list = append(list, Transfer{Ref: f.req.Ref, Size: f.plan.size, Received: f.plan.received.Total()})
		}
		f.mu.Unlock()
	}
	return list
}

// SizeOf returns the size of a blob that is being downloaded, if the source has allowed req.
func (all *Downloads) SizeOf(req content.Request) (size int64, ok bool) {
	all.mu.Lock()
	f := all.running[keyOf(req.Ref)]
	all.mu.Unlock()
	if f == nil || !f.isAuthorized(req) {
		return 0, false
	}
	size = f.sizeNow()
	return size, size >= 0
}

// Follow opens a blob that is stored or being downloaded, for a member that gets it from this one. It starts no download. The
// owner of the blob has checked that the member may have it.
func (all *Downloads) Follow(ctx context.Context, ref content.Ref) (content.Follower, error) {
	all.mu.Lock()
	f := all.running[keyOf(ref)]
	all.mu.Unlock()
	if f != nil {
		if follower, err := f.follow(ctx); err == nil {
			return follower, nil
		}
	}
	h, ok := all.Disk.Open(ref.Digest)
	if !ok {
		return nil, fmt.Errorf("%s: %w", ref, content.ErrNotHeld)
	}
	return storedFollower{h}, nil
}

// storedFollower follows a blob that is stored.
type storedFollower struct{ *disk.StoredFile }

func (s storedFollower) Wait(ctx context.Context, n int64) ([]content.Part, int64, error) {
	if n >= s.Size {
		return nil, 0, errNoMore(s.Size)
	}
	return []content.Part{{N: s.Size}}, s.Size, ctx.Err()
}

func errNoMore(size int64) error {
	return fmt.Errorf("there is nothing after byte %d: %w", size, content.ErrUnavailable)
}

// follower follows a running download.
type follower struct {
	download *download
	reader   *reader
	file     disk.File // nil before the first read, as the file may not exist yet
}

func (w *follower) ReadAt(p []byte, off int64) (n int, err error) {
	if w.file == nil {
		if w.file, err = w.download.part.OpenAnywhere(); err != nil {
			return 0, err
		}
	}
	return w.file.ReadAt(p, off)
}

func (f *download) follow(ctx context.Context) (*follower, error) {
	if err := f.waitPrepared(ctx); err != nil {
		return nil, err
	}
	if f.part == nil {
		return nil, content.ErrNoRoom
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil || f.entry != nil {
		return nil, content.ErrNotHeld
	}
	r := &reader{urgency: content.Repair, follows: true}
	f.readers.add(r)
	return &follower{download: f, reader: r}, nil
}

func (w *follower) Wait(ctx context.Context, n int64) (there []content.Part, sum int64, err error) {
	f := w.download
	f.mu.Lock()
	defer f.mu.Unlock()
	for {
		sum = f.plan.received.Total()
		switch {
		case sum > n:
			for _, s := range f.plan.received {
				there = append(there, content.Part{Off: s.From, N: s.To - s.From})
			}
			return there, sum, nil
		case f.err != nil:
			return nil, 0, f.err
		case f.entry != nil:
			return nil, 0, errNoMore(sum)
		}
		if err := f.await(ctx, w.reader, 1, nil); err != nil {
			return nil, 0, err
		}
	}
}

func (w *follower) Close() error {
	w.download.removeReader(w.reader)
	if w.file == nil {
		return nil
	}
	return w.file.Close()
}
