package hosted

import (
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// removals records which pins were removed, so that no copy of them comes back from another member of the cluster. A member
// that was away for longer than removalTTL may bring some back.
type removals struct {
	list *keyed.List[removal]
	log  *zap.Logger
	now  func() time.Time

	mu     sync.Mutex                            // guards byRepo; locked only briefly
	byRepo map[content.Ref]map[Removal]time.Time // what the list has, without At
}

// Removal says that the pin of an owner and a name was removed, if it was set up to a time. If the name is the digest of a pushed
// manifest, all its tags are removed too.
type Removal struct {
	Owner string
	Ref   content.Ref
	At    time.Time
}

// ErrRemoved means that a pin was removed or replaced after it was set.
var ErrRemoved = errors.New("it was deleted or replaced since")

const removalTTL = 30 * 24 * time.Hour

// loadRemovals reads the record.
func loadRemovals(d *disk.Store, now func() time.Time) *removals {
	r := &removals{log: d.Log, now: now, byRepo: map[content.Ref]map[Removal]time.Time{}}
	var err error
	if r.list, err = keyed.OpenIn(removalFiles{d}, d.In("pins/removed"), r.index); err != nil {
		d.Log.Warn("deleted images may come back from other members, because the record of deletions cannot be read", zap.Error(err))
	}
	r.Compact()
	return r
}

func (r *removals) index(changed []removal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range changed {
		repo := x.Ref.Repository()
		if r.byRepo[repo] == nil {
			r.byRepo[repo] = map[Removal]time.Time{}
		}
		r.byRepo[repo][Removal{Owner: x.Owner, Ref: x.Ref}] = x.At
	}
}

// add records removals durably.
func (r *removals) add(list ...Removal) error {
	var later []removal
	for _, x := range list {
		if x.At.After(r.Removed(x.Owner, x.Ref)) {
			later = append(later, removal(x))
		}
	}
	if len(later) == 0 {
		return nil
	}
	return r.list.Commit(later...)
}

// Removed returns when the pin of an owner and a name was removed last, or zero.
func (r *removals) Removed(owner string, ref content.Ref) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byRepo[ref.Repository()][Removal{Owner: owner, Ref: ref}]
}

// removedAt returns when p, or content without which it cannot be, was removed last, or zero.
func (r *removals) removedAt(p Pin) time.Time {
	last := r.Removed(p.Owner, p.Ref)
	needs := map[string][]content.Digest{PushOwner: {p.Manifest()}, UnusedOwner: p.Digests()}
	for _, d := range needs[p.Owner] {
		last = system.Later(last, r.Removed(PushOwner, p.Ref.At(d)))
	}
	return last
}

// RemovedSince returns the removals after a time.
func (r *removals) RemovedSince(t time.Time) (list []Removal) {
	for _, x := range r.list.All() {
		if x.At.After(t) {
			list = append(list, Removal(x))
		}
	}
	return list
}

// in returns the removals of a repository's pushed content.
func (r *removals) in(repo content.Ref) (list []Removal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, at := range r.byRepo[repo.Repository()] {
		if IsPushOwner(key.Owner) {
			list = append(list, Removal{key.Owner, key.Ref, at})
		}
	}
	return list
}

// repositories returns those from which pushed content was removed.
func (r *removals) repositories() map[content.Ref]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	repos := map[content.Ref]bool{}
	for repo, removed := range r.byRepo {
		for key := range removed {
			if IsPushOwner(key.Owner) {
				repos[repo] = true
				break
			}
		}
	}
	return repos
}

// forget forgets the removals of a repository's pushed content. The file has them until it is written anew.
func (r *removals) forget(repo content.Ref) { r.drop(r.in(repo)) }

// drop forgets removals, unless a later one has replaced them.
func (r *removals) drop(list []Removal) {
	for _, x := range list {
		r.list.ForgetIf(removal(x).Key(), func(now removal) bool {
			if now.At.After(x.At) {
				return false
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			repo := x.Ref.Repository()
			delete(r.byRepo[repo], Removal{Owner: x.Owner, Ref: x.Ref})
			if len(r.byRepo[repo]) == 0 {
				delete(r.byRepo, repo)
			}
			return true
		})
	}
}

// Compact forgets what is so old that no member has a copy, and writes the file anew if half of it does not count any more.
func (r *removals) Compact() {
	r.drop(slices.DeleteFunc(r.RemovedSince(time.Time{}), func(x Removal) bool { return r.now().Sub(x.At) < removalTTL }))
	if err := r.list.Compact(); err != nil {
		r.log.Warn("cannot rewrite the record of deletions", zap.Error(err))
	}
}
