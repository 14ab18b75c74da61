package hosted

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// A sealed copy has entries that another member has sent without a claim. Their content is protected from eviction, and other members can
// fetch it, but no client is answered by them. Each copy is a file in the directory "sealed".

// sealedCopy is the content of one file.
type sealedCopy struct {
	path string
	Entries
}

// sealedDoc is the JSON form of a sealedCopy. Pins and removals have the form of their own files.
type sealedDoc struct {
	Schema   int      `json:"schema"`
	Pins     []string `json:"pins,omitempty"`
	Removals []string `json:"removals,omitempty"`
}

const sealedDir, maxSealedSize = "sealed", 1 << 30

// sealedCopies has all sealed copies in memory.
type sealedCopies struct {
	mu       sync.Mutex
	byRepo   map[content.Ref][]sealedCopy
	contents map[content.Ref]int // how many pins of the copies have each manifest and blob
}

func encodeSealed(e Entries) ([]byte, error) {
	doc := sealedDoc{Schema: pinSchema}
	for _, p := range e.Pins {
		text, err := p.encode()
		if err != nil {
			return nil, err
		}
		doc.Pins = append(doc.Pins, string(text))
	}
	for _, x := range e.Removals {
		doc.Removals = append(doc.Removals, string(removal(x).Line()))
	}
	return json.Marshal(doc)
}

func decodeSealed(text []byte) (repo content.Ref, e Entries, err error) {
	var doc sealedDoc
	if err := json.Unmarshal(text, &doc); err != nil {
		return repo, e, err
	}
	for _, text := range doc.Pins {
		p, bad := decodePin([]byte(text))
		repo, e.Pins, err = p.Ref.Repository(), append(e.Pins, p), errors.Join(err, bad)
	}
	for _, line := range doc.Removals {
		x, bad := removal{}.Parse([]byte(line))
		repo, e.Removals, err = x.Ref.Repository(), append(e.Removals, Removal(x)), errors.Join(err, bad)
	}
	if doc.Schema != pinSchema || len(e.Pins)+len(e.Removals) == 0 {
		return repo, e, errors.New("it is not a sealed copy in a supported format")
	}
	return repo, e, err
}

// loadSealed reads the sealed copies, before any content can be evicted.
func (s *Pins) loadSealed() {
	s.sealed.byRepo, s.sealed.contents = map[content.Ref][]sealedCopy{}, map[content.Ref]int{}
	dir := s.disk.In(sealedDir)
	files, err := s.disk.FS.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cannotRead(dir, err)
	}
	for _, f := range slices.DeleteFunc(files, func(f fs.DirEntry) bool { return !isRecordName(f.Name()) }) {
		path := filepath.Join(dir, f.Name())
		text, err := s.disk.ReadFile(path, maxSealedSize)
		if disk.IsSystemError(err) {
			s.cannotRead(path, err)
		} else if repo, e, err := decodeSealed(text); err != nil {
			s.setAside(path, err)
		} else {
			s.addSealed(repo, sealedCopy{path, e})
		}
	}
}

// isRecordName reports whether a file may be a pin or a sealed copy. macOS leaves files such as "._NAME.json" on foreign file systems.
func isRecordName(name string) bool {
	return strings.HasSuffix(name, pinSuffix) && !strings.HasPrefix(name, ".")
}

func (s *Pins) addSealed(repo content.Ref, c sealedCopy) {
	s.sealed.mu.Lock()
	defer s.sealed.mu.Unlock()
	s.sealed.byRepo[repo] = append(s.sealed.byRepo[repo], c)
	for _, p := range c.Pins {
		s.disk.Pin(p.Digests())
		for _, x := range p.Parts {
			s.sealed.contents[x.Content()]++
		}
	}
}

func (s *Pins) removeSealed(repo content.Ref, c sealedCopy) {
	s.sealed.mu.Lock()
	defer s.sealed.mu.Unlock()
	rest := slices.DeleteFunc(slices.Clone(s.sealed.byRepo[repo]), func(other sealedCopy) bool { return other.path == c.path })
	s.sealed.byRepo[repo] = rest
	if len(rest) == 0 {
		delete(s.sealed.byRepo, repo)
	}
	for _, p := range c.Pins {
		s.disk.Unpin(p.Digests())
		for _, x := range p.Parts {
			if s.sealed.contents[x.Content()]--; s.sealed.contents[x.Content()] == 0 {
				delete(s.sealed.contents, x.Content())
			}
		}
	}
}

func (s *Pins) sealedIn(repo content.Ref) []sealedCopy {
	s.sealed.mu.Lock()
	defer s.sealed.mu.Unlock()
	return s.sealed.byRepo[repo.Repository()]
}

func (s *Pins) sealedRepositories() []content.Ref {
	s.sealed.mu.Lock()
	defer s.sealed.mu.Unlock()
	return slices.Collect(maps.Keys(s.sealed.byRepo))
}

// IsSealed reports whether a manifest or a blob is a part of a sealed copy.
func (s *Pins) IsSealed(ref content.Ref) bool {
	s.sealed.mu.Lock()
	defer s.sealed.mu.Unlock()
	return s.sealed.contents[ref] > 0
}

// Sealed returns the sealed copies of a repository.
func (r *Replica) Sealed(repo content.Ref) (copies []Entries) {
	for _, c := range r.s.sealedIn(repo) {
		copies = append(copies, c.Entries)
	}
	return copies
}

// Seal stores durably, as a sealed copy, those of some entries that are news here. Receive must have stored their layers. It reports whether
// there were any. Calls of Seal and Unseal for one repository must not overlap.
func (r *Replica) Seal(repo content.Ref, e Entries) (isNew bool, err error) {
	release, err := r.storeManifests(repo, e)
	defer release()
	if err != nil {
		return false, err
	}
	if e = r.withoutKnown(repo, e); len(e.Pins)+len(e.Removals) == 0 {
		return false, nil
	}
	text, err := encodeSealed(e)
	if err != nil {
		return false, err
	}
	d, sum := r.s.disk, sha256.Sum256(text)
	path := filepath.Join(d.In(sealedDir), fmt.Sprintf("%x%s", sum[:16], pinSuffix))
	if err = d.ReplaceFile(path, text); err == nil {
		err = errors.Join(d.SyncDir(d.In(sealedDir)), d.SyncDir(d.Root))
	}
	if err != nil {
		return false, noRoom(err)
	}
	r.s.addSealed(repo.Repository(), sealedCopy{path, e})
	return true, nil
}

// withoutKnown returns the entries of which neither the store nor a sealed copy has the same or a later version.
func (r *Replica) withoutKnown(repo content.Ref, e Entries) (news Entries) {
	type name struct {
		owner   string
		ref     content.Ref
		removed bool
	}
	sealed := map[name]time.Time{}
	for _, c := range r.s.sealedIn(repo) {
		for _, p := range c.Pins {
			sealed[name{p.Owner, p.Ref, false}] = system.Later(sealed[name{p.Owner, p.Ref, false}], p.At)
		}
		for _, x := range c.Removals {
			sealed[name{x.Owner, x.Ref, true}] = system.Later(sealed[name{x.Owner, x.Ref, true}], x.At)
		}
	}
	for _, p := range e.Pins {
		if own, _ := r.s.Find(p.Owner, p.Ref); p.At.After(system.Later(own.At, sealed[name{p.Owner, p.Ref, false}])) {
			news.Pins = append(news.Pins, p)
		}
	}
	for _, x := range e.Removals {
		if x.At.After(system.Later(r.s.Removed(x.Owner, x.Ref), sealed[name{x.Owner, x.Ref, true}])) {
			news.Removals = append(news.Removals, x)
		}
	}
	return news
}

// Unseal merges the sealed copies of a repository into its entries. After an error, the next call continues with the rest.
func (r *Replica) Unseal(ctx context.Context, repo content.Ref) error {
	for _, c := range r.s.sealedIn(repo) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := r.Merge(context.WithoutCancel(ctx), repo, c.Entries); err != nil {
			return err
		}
		if err := r.s.disk.FS.Remove(c.path); err != nil {
			return err
		}
		r.s.removeSealed(repo.Repository(), c)
	}
	return r.s.disk.SyncDir(r.s.disk.In(sealedDir))
}
