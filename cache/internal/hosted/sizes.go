package hosted

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// After a clean stop, the disk trusts its files, and takes their sizes from the file system. A pushed file that was truncated meanwhile would be
// served, and a client could not replace it, because it seems to be there. Only the pins know its real size.

// CheckSizes verifies the pinned files whose size has changed, which removes them. Call it after the scan.
func (s *Pins) CheckSizes(ctx context.Context) {
	for _, p := range s.list(nil) {
		p.each(func(x Part) bool {
			if key := (disk.Key{Digest: x.Digest}); s.disk.Has(key) && s.disk.SizeOf(key) != x.Size {
				s.disk.Reverify(ctx, x.Digest)
			}
			return true
		})
	}
	s.areSizesChecked.Store(true)
}

// CheckSize does the same for one open file, unless CheckSizes has finished. It reports whether the file is still stored.
func (s *Pins) CheckSize(ctx context.Context, ref content.Ref, file *disk.StoredFile) (isStored bool) {
	if s.areSizesChecked.Load() {
		return true
	}
	differs := false
	s.in(ref, keyOfContent(ref), func(p *stored) bool {
		p.each(func(x Part) bool {
			differs = x.Digest == file.Digest && x.Size != file.Size
			return !differs
		})
		return false
	})
	if differs {
		s.disk.Reverify(ctx, file.Digest)
	}
	return !differs || file.IsCurrent()
}
