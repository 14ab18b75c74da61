package diskspace

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cache"
)

// Warning says that pushed or pinned images are about to use up their space, or to displace cached images that are in use.
type Warning struct {
	store     *cache.Cache
	text      string
	isCeiling bool
	deleted   int64 // bytes that tidepool purge --deleted would free
}

func (w *Warning) Error() string { return w.text }

// Remedy returns what would free space. It looks at every image, so it is not a part of the error that probes get.
func (w *Warning) Remedy() string {
	remedy := w.store.PushRemedy(w.isCeiling)
	if w.deleted > 0 {
		return fmt.Sprintf("run tidepool purge --deleted, which frees %s; %s", size(w.deleted), remedy)
	}
	return remedy
}

// WarningOf returns a *Warning, or nil.
func WarningOf(store *cache.Cache) error {
	s := store.Space()
	w := &Warning{store: store}
	free := s.Budget - s.Pinned - s.InUse
	mayGrowBeyondFree := s.Ceiling == 0 || s.Ceiling-s.Pushed > free
	switch {
	case s.Pinned > 0 && isNearly(s.Pinned, s.Budget):
		w.text = fmt.Sprintf("%s take %s of %s, which leaves little for others", kinds(s), size(s.Pinned), size(s.Budget))
	case s.InUse > 0 && s.Pushed >= s.Budget/20 && isNearly(s.Pinned+s.InUse, s.Budget) && mayGrowBeyondFree:
		w.text = fmt.Sprintf("pushed images take %s of %s, and the cached images in use need %s: after another %s, pushes may displace them",
			size(s.Pushed), size(s.Budget), size(s.InUse), size(free))
	case s.Ceiling > 0 && isNearly(s.Pushed, s.Ceiling) && isNearly(s.Pushed-store.Reclaimable(), s.Ceiling):
		w.text, w.isCeiling = fmt.Sprintf("pushed images take %s of the %s that push.disk allows", size(s.Pushed), size(s.Ceiling)), true
		return w
	default:
		return nil
	}
	unused := store.UnusedBytes()
	if deleted := unused[cache.Abandoned] + unused[cache.Deleted]; deleted > s.Pinned/100 {
		w.deleted = deleted
	}
	return w
}

func isNearly(used, limit int64) bool { return used >= limit/10*9 }

func kinds(s cache.Space) string {
	switch s.Pushed {
	case 0:
		return "pinned images"
	case s.Pinned:
		return "pushed images"
	}
	return "pushed and pinned images"
}

func size(n int64) string { return humanize.IBytes(uint64(max(0, n))) }
