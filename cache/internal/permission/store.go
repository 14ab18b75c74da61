package permission

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Store has the saved grants and denials of clients' own credentials, for use during an outage.
//
// Records name credentials only by a salted hash, and merge in any order, so all members of a cluster can have them. Members need not agree
// on a salt: credentials have one Identity for each salt in use, and the latest answer to any of those counts.
type Store struct {
	Shared *keyed.List[Record] // exchanged with the other members
	// Local has the grants that version 1.0.0 saved. That version kept no denials, so another member may have seen one since.
	Local *keyed.List[Record]

	pruning sync.Mutex
	mu      sync.RWMutex
	index   *index
	next    *index // replaces index when Prune has filled it
}

// OpenStore reads the store from two files. It can be used even if there is an error. denied is called for each denial of a repository, from
// whichever member, and must not use the store.
func OpenStore(sharedPath, localPath string, denied func(Record)) (*Store, error) {
	s := &Store{index: newIndex()}
	observe := func(changed []Record) {
		s.addToIndex(changed)
		for _, r := range changed {
			if r.Name == "" && r.IsDenied() {
				denied(r)
			}
		}
	}
	var sharedErr, localErr error
	s.Shared, sharedErr = keyed.Open(sharedPath, observe)
	s.Local, localErr = keyed.Open(localPath, observe)
	if sharedErr != nil { // a corrupt line may have been a denial
		sharedErr = errors.Join(sharedErr, s.forget(slices.DeleteFunc(s.all(), Record.IsDenied)))
	}
	return s, errors.Join(sharedErr, localErr)
}

func (s *Store) addToIndex(records []Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		s.index.add(r)
		if s.next != nil {
			s.next.add(r)
		}
	}
}

func (s *Store) all() []Record { return append(s.Shared.All(), s.Local.All()...) }

// Salts returns the salts with which credentials must be hashed for a repository; none if no record has a salt yet. The first is for new
// records. It is the smallest that any member uses, so the others die out.
func (s *Store) Salts(repo content.Ref) []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.index.salt == "" {
		return nil
	}
	salts := append([]string{s.index.salt}, s.index.salts[subject{repo.Registry, repo.Repo, ""}]...)
	slices.Sort(salts)
	return slices.Compact(salts)
}

// WasGranted reports whether anybody may have a grant for a repository or a manifest.
func (s *Store) WasGranted(ref content.Ref) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.answers[About(ref).subject()].isGranted
}

// Latest returns the latest answers about a repository or a manifest to the credentials that have these identities.
func (s *Store) Latest(ref content.Ref, ids []Identity) Record {
	if !slices.Contains(ids, Anonymous) { // which needs no hash
		ids = append(slices.Clip(ids), Everyone)
	}
	return s.latest(About(ref), ids...)
}

// Permitted returns when the credentials with these identities were last allowed ref's repository. ok is false if they have been denied
// since, or if ref was not found for them.
func (s *Store) Permitted(ref content.Ref, ids []Identity) (at time.Time, ok bool) {
	repo := s.Latest(ref.Repository(), ids)
	manifest := s.Latest(ref, ids)
	isGone := manifest.IsDenied() && (ref.Mutable() || !repo.Allowed.After(manifest.Denied))
	// Some registries deny access with a 404. The member that got one may not have known yet that the manifest had been granted.
	isHidden := func(about Record) bool {
		r := s.latest(about, ids...)
		return r.isEnded() && !repo.Allowed.After(r.Denied)
	}
	return repo.Allowed, repo.IsAllowed() && !isGone && !slices.ContainsFunc(s.lostSince(ref, repo.Allowed), isHidden)
}

func (s *Store) lostSince(repo content.Ref, since time.Time) (manifests []Record) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := About(repo)
	for _, r.Name = range s.index.lost[r.repository()] {
		if !s.index.answers[r.subject()].denied.Before(since) {
			manifests = append(manifests, r)
		}
	}
	return manifests
}

func (s *Store) latest(about Record, ids ...Identity) (merged Record) {
	for _, about.Who = range ids {
		key := about.Key()
		shared, _ := s.Shared.Get(key)
		local, _ := s.Local.Get(key)
		merged = merged.Merge(shared).Merge(local)
	}
	return merged
}

// Add records answers to the credentials that have these identities, in the order of Salts. It does not save them.
func (s *Store) Add(ids []Identity, answers ...Record) {
	var records []Record
	for _, r := range answers {
		if r.Name != "" && r.IsDenied() && s.isDeleted(r, ids) {
			continue // only the first 404 for a deleted tag can be a denial
		}
		for i, id := range ids {
			// A denial goes under every salt, because another member may have hashed the credentials with only one of them.
			if i == 0 || r.IsDenied() {
				r.Who = id
				records = append(records, r)
			}
		}
	}
	_, _ = s.Shared.Merge(records...) // an incomplete record grants nothing
}

// isDeleted reports whether a manifest is known to be deleted rather than hidden, because its repository was allowed after its last 404.
func (s *Store) isDeleted(manifest Record, ids []Identity) bool {
	last := s.latest(manifest, ids...)
	manifest.Name = ""
	return last.isEnded() && s.latest(manifest, ids...).Allowed.After(last.Denied)
}

// Purge deletes what tags, or all tags of repositories, pointed to, each up to its time.
func (s *Store) Purge(upTo map[content.Ref]time.Time) {
	granted := map[subject]time.Time{}
	for scope, at := range upTo {
		if scope.Digest.IsZero() && s.WasGranted(scope) {
			granted[About(scope).subject()] = at
		}
	}
	if len(granted) == 0 {
		return
	}
	covers := func(scope subject, r Record) bool {
		at, isPurged := granted[scope]
		return isPurged && !r.Allowed.After(at)
	}
	for _, r := range s.all() {
		if r.Target != nil && (covers(r.subject(), r) || covers(r.repository(), r)) {
			tag := content.Ref{Registry: r.Registry, Repo: r.Repo, Kind: content.KindManifest, Tag: r.Name}
			s.Add([]Identity{r.Who}, Unset(tag, r.Allowed))
		}
	}
}
