package hosted

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// removals records which pins were removed, so that no copy of them comes back from another member of the cluster. A member
// that was away for longer than removalTTL may bring some back.
type removals struct {
	disk *disk.Store
	now  func() time.Time

	file  chan struct{} // full while the file is written; guards the next fields
	size  int64         // of its whole lines
	lines int

	mu  sync.Mutex                            // guards all; locked only briefly
	all map[content.Ref]map[Removal]time.Time // by repository, and without At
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

const (
	removalTTL  = 30 * 24 * time.Hour
	maxRemovals = 1 << 30 // bytes
)

// loadRemovals reads the record. Each line of the file has a time, an owner, a registry, a repository, and a tag or a digest.
func loadRemovals(d *disk.Store, now func() time.Time) *removals {
	r := &removals{disk: d, now: now, file: make(chan struct{}, 1), all: map[content.Ref]map[Removal]time.Time{}}
	b, err := d.ReadFile(r.path(), maxRemovals)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		d.Log.Warn("deleted images may come back from other members, because the record of deletions cannot be read", zap.Error(err))
		if fi, err := d.FS.Lstat(r.path()); err == nil { // the next start may read it, so it is not written anew
			r.size, r.lines = fi.Size(), math.MinInt
			return r
		}
	}
	for line := range bytes.Lines(b) {
		r.lines++
		if x, ok := parseRemoval(string(line)); ok {
			r.note(x)
		}
	}
	r.size = int64(bytes.LastIndexByte(b, '\n') + 1) // the process may have been killed while it wrote a line
	r.Compact()
	return r
}

func (r *removals) path() string { return r.disk.In("pins/removed") }

func (x Removal) line() string {
	return fmt.Sprintf("%d\t%s\t%s\t%s\t%s\n", x.At.UnixNano(), x.Owner, x.Ref.Registry, x.Ref.Repo, x.Ref.Tag+x.Ref.Digest.String())
}

func parseRemoval(line string) (x Removal, ok bool) {
	fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
	if len(fields) != 5 || !strings.HasSuffix(line, "\n") {
		return x, false
	}
	nanos, err := strconv.ParseInt(fields[0], 10, 64)
	x = Removal{fields[1], content.Ref{Registry: fields[2], Repo: fields[3], Kind: content.KindManifest, Tag: fields[4]}, time.Unix(0, nanos)}
	if d, err := content.ParseDigest(fields[4]); err == nil {
		x.Ref.Tag, x.Ref.Digest = "", d
	}
	return x, err == nil && x.Ref.Check() == nil
}

// note records x in memory.
func (r *removals) note(x Removal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	repo, key := x.Ref.Repository(), Removal{Owner: x.Owner, Ref: x.Ref}
	if r.all[repo] == nil {
		r.all[repo] = map[Removal]time.Time{}
	}
	r.all[repo][key] = later(r.all[repo][key], x.At)
}

// add records removals durably.
func (r *removals) add(list ...Removal) error {
	list = slices.DeleteFunc(slices.Clone(list), func(x Removal) bool { return !x.At.After(r.Removed(x.Owner, x.Ref)) })
	if len(list) == 0 {
		return nil
	}
	r.file <- struct{}{}
	defer func() { <-r.file }()
	lines := linesOf(list)
	err := r.disk.Retry(func() error {
		f, err := r.disk.FS.OpenFile(r.path(), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(lines, r.size)
		return errors.Join(err, f.Sync(), f.Close())
	})
	if err != nil {
		return err
	}
	for _, x := range list {
		r.note(x)
	}
	r.size += int64(len(lines))
	r.lines += len(list)
	return nil
}

func linesOf(list []Removal) (b []byte) {
	for _, x := range list {
		b = append(b, x.line()...)
	}
	return b
}

// Removed returns when the pin of an owner and a name was removed last, or zero.
func (r *removals) Removed(owner string, ref content.Ref) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all[ref.Repository()][Removal{Owner: owner, Ref: ref}]
}

// removedAt returns when p, or content without which it cannot be, was removed last, or zero.
func (r *removals) removedAt(p Pin) time.Time {
	last := r.Removed(p.Owner, p.Ref)
	needs := map[string][]content.Digest{PushOwner: {p.Manifest()}, UnusedOwner: p.Digests()}
	for _, d := range needs[p.Owner] {
		last = later(last, r.Removed(PushOwner, p.Ref.At(d)))
	}
	return last
}

// RemovedSince returns the removals after a time.
func (r *removals) RemovedSince(t time.Time) (list []Removal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, removed := range r.all {
		for key, at := range removed {
			if at.After(t) {
				list = append(list, Removal{key.Owner, key.Ref, at})
			}
		}
	}
	return list
}

// in returns the removals of a repository's pushed content.
func (r *removals) in(repo content.Ref) (list []Removal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, at := range r.all[repo.Repository()] {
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
	for repo, removed := range r.all {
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
func (r *removals) forget(repo content.Ref) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.all[repo.Repository()], func(x Removal, _ time.Time) bool { return IsPushOwner(x.Owner) })
}

// Compact forgets what is so old that no member has a copy, and writes the file anew if half of it does not count any more.
func (r *removals) Compact() {
	r.file <- struct{}{}
	defer func() { <-r.file }()
	r.mu.Lock()
	maps.DeleteFunc(r.all, func(_ content.Ref, removed map[Removal]time.Time) bool {
		maps.DeleteFunc(removed, func(_ Removal, at time.Time) bool { return r.now().Sub(at) >= removalTTL })
		return len(removed) == 0
	})
	r.mu.Unlock()
	all := r.RemovedSince(time.Time{})
	if r.lines <= 2*len(all) {
		return
	}
	b := linesOf(all)
	if err := r.disk.ReplaceFile(r.path(), b); err != nil {
		r.disk.Log.Warn("the record of deletions cannot be written anew", zap.Error(err))
		return
	}
	r.size, r.lines = int64(len(b)), len(all)
}
