package inuse

import (
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// maxOrdinary bounds the history of images that are neither listed nor in regular use. Older ones remain cached, but are not tracked.
const maxOrdinary = 10_000

// List holds the records, indexed by repository and by digest.
type List struct {
	*keyed.List[*Record]
	log *zap.Logger

	mu        sync.RWMutex // the list is not used while it is held
	byName    map[string]*Record
	repos     map[Ref]*repository
	byDigest  map[content.Short]recordSet
	platforms map[string]int // how many records have each
	attested  time.Time
}

type recordSet map[*Record]struct{}

// repository summarizes the records of a repository, so that no change has to visit all of its tags.
type repository struct {
	records   recordSet
	platforms []Platform
	confirmed Confirmation
	attested  time.Time
}

// change describes the replacement of a record.
type change struct {
	before, after *Record // before is nil for a new name
	hasPlatforms  bool    // the platforms or the kinds of client have changed for the whole repository
}

// openList reads the list from its file, see keyed.Open. changed is called for each later change, and must not use the list.
func openList(path string, now time.Time, log *zap.Logger, changed func(change)) (*List, error) {
	l := &List{byName: map[string]*Record{}, repos: map[Ref]*repository{}, byDigest: map[content.Short]recordSet{}, platforms: map[string]int{}}
	l.log = log
	isOpen := false
	observe := func(records []*Record) {
		if !isOpen { // the file is indexed below, without its obsolete records
			return
		}
		for _, r := range records {
			changed(l.index(r))
		}
	}
	limit := 2 * maxOrdinary
	trim := func(loading *keyed.List[*Record]) { // the files of release 1.0.0 have every image that was pulled within a month
		if !isOpen && loading.Len() > limit {
			l.List = loading
			l.prune(now)
			limit = 2 * max(maxOrdinary, l.Len())
		}
	}
	var err error
	l.List, err = keyed.OpenTrimmed(path, observe, trim)
	l.prune(now)
	for _, r := range l.All() {
		l.index(r)
	}
	isOpen = true
	return l, err
}

func (l *List) index(r *Record) change {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := r.Key()
	repo := l.repos[r.Ref().Repository()]
	if repo == nil {
		repo = &repository{records: recordSet{}}
		l.repos[r.Ref().Repository()] = repo
	}
	c := change{before: l.byName[key], after: r}
	if c.before != nil {
		l.unlink(c.before, repo)
	}
	l.byName[key] = r
	repo.records[r] = struct{}{}
	for _, d := range r.digests() {
		if l.byDigest[d] == nil {
			l.byDigest[d] = recordSet{}
		}
		l.byDigest[d][r] = struct{}{}
	}
	l.countPlatforms(r, 1)
	if len(r.Platforms) > 0 {
		before := currentPlatforms(repo.platforms)
		repo.platforms = mergePlatforms(slices.Concat(repo.platforms, r.Platforms))
		c.hasPlatforms = !slices.Equal(before, currentPlatforms(repo.platforms))
	}
	c.hasPlatforms = c.hasPlatforms || r.Attested.Sub(repo.attested) > Period
	repo.attested = system.Later(repo.attested, r.Attested)
	l.attested = system.Later(l.attested, r.Attested)
	if last := r.Confirmed; last.At.After(repo.confirmed.At) || last.At.Equal(repo.confirmed.At) && !last.Public {
		repo.confirmed = last
	}
	return c
}

func (l *List) unindex(r *Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if repo := l.repos[r.Ref().Repository()]; repo != nil {
		l.unlink(r, repo)
		delete(l.byName, r.Key())
		if len(repo.records) == 0 {
			delete(l.repos, r.Ref().Repository())
		}
	}
}

func (l *List) unlink(r *Record, repo *repository) {
	delete(repo.records, r)
	for _, d := range r.digests() {
		delete(l.byDigest[d], r)
		if len(l.byDigest[d]) == 0 {
			delete(l.byDigest, d)
		}
	}
	l.countPlatforms(r, -1)
}

func (r *Record) digests() (all []content.Short) {
	if r.Tag == "" {
		return []content.Short{r.Digest.Short()}
	}
	for _, v := range r.Versions {
		all = append(all, v.Digest.Short())
	}
	return all
}

func (l *List) countPlatforms(r *Record, n int) {
	for _, p := range r.Platforms {
		if l.platforms[p.Name] += n; l.platforms[p.Name] == 0 {
			delete(l.platforms, p.Name)
		}
	}
}

// Find returns the record of a tag or a digest, or nil.
func (l *List) Find(name Ref) *Record {
	key := make([]byte, 0, 256) // on the stack, because each request for a tag comes here
	if name.Kind == content.KindManifest && name.Tag != "" && name.Digest.IsZero() {
		for _, part := range []string{name.Registry, "/", name.Repo, ":", name.Tag} {
			key = append(key, part...)
		}
	} else {
		key = append(key, name.String()...)
	}
	return keyed.Lookup(l.List, key)
}

// In returns the records of a repository.
func (l *List) In(ref Ref) []*Record {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if repo := l.repos[ref.Repository()]; repo != nil {
		return slices.Collect(maps.Keys(repo.records))
	}
	return nil
}

// Has reports whether a repository has any record.
func (l *List) Has(repo Ref) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.repos[repo.Repository()] != nil
}

// naming returns the records of a digest and of the tags that have it as a version, in any repository.
func (l *List) naming(d Digest) []*Record {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Collect(maps.Keys(l.byDigest[d.Short()]))
}

// withVersion returns the records in an image's repository that have it as a version.
func (l *List) withVersion(image Ref) []*Record {
	return slices.DeleteFunc(l.naming(image.Digest), func(r *Record) bool {
		return r.Ref().Repository() != image.Repository() || r.IndexOf(image.Digest) < 0
	})
}

// lastConfirmation returns the last confirmation of any image in a repository.
func (l *List) lastConfirmation(ref Ref) Confirmation {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if repo := l.repos[ref.Repository()]; repo != nil {
		return repo.confirmed
	}
	return Confirmation{}
}

// lastAttested returns when a client that pulls attestations was last seen.
func (l *List) lastAttested(ref Ref) (inRepository, anywhere time.Time) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if repo := l.repos[ref.Repository()]; repo != nil {
		inRepository = repo.attested
	}
	return inRepository, l.attested
}

// put merges records into the list, and skips invalid ones.
func (l *List) put(records ...*Record) {
	if _, err := l.Merge(records...); err != nil {
		l.log.Debug("cannot record an image in use", zap.Error(err))
	}
}

// amend adds to the record of an image what change sets.
func (l *List) amend(was *Record, change func(*Record)) {
	next := Of(was.Ref())
	next.Used = was.Used // so that it is void if the record has ended meanwhile
	change(next)
	l.put(next)
}

// retire ends all work on an image until its next use, unless it ranks above ordinary.
func (l *List) retire(x *Record, now time.Time) {
	if x.class(now) == ordinary {
		l.amend(x, func(next *Record) {
			next.Stored = Stored{At: system.Later(system.Later(now.UTC(), x.Used), x.Stored.At.Add(1)), Named: x.Stored.Named}
		})
	}
}

// prune forgets the obsolete records. Each member does so for itself.
func (l *List) prune(now time.Time) {
	for _, old := range Obsolete(l.All(), now) {
		l.ForgetIf(old.Key(), func(r *Record) bool {
			if r == old {
				l.unindex(r)
			}
			return r == old
		})
	}
}

// Obsolete returns the ordinary records that are older than the Period, or that rank too low for the history.
func Obsolete(records []*Record, now time.Time) (obsolete []*Record) {
	var history []*claim
	for _, r := range records {
		switch {
		case r.class(now) > ordinary:
		case now.Sub(system.Later(r.Used, r.Ended)) > Period:
			obsolete = append(obsolete, r)
		case len(records) > maxOrdinary:
			history = append(history, &claim{rank: r.rank(now), record: r})
		}
	}
	if len(history) > maxOrdinary {
		slices.SortFunc(history, func(a, b *claim) int { return a.compare(&b.rank) })
		for _, c := range history[maxOrdinary:] {
			obsolete = append(obsolete, c.record)
		}
	}
	return obsolete
}
