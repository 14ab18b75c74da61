// Package store holds verified bytes in memory and on disk, together with the metadata database. It does not know who is asking: callers
// check permissions first.
package store

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inflight"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/metadata"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

type (
	Ref    = content.Ref
	Digest = content.Digest
)

const (
	// SmallBlob is the maximum size of a blob in memory. Configs and most of the requested blobs are smaller. In a registry's trace,
	// manifests and blobs up to this size get 72 % of the requests and have 239 MB in total.
	SmallBlob = 64 << 10
	// MaxList is the maximum size of a list. It is enough for a hundred thousand long tags, and no known repository has that many referrers.
	MaxList = 16 << 20
)

// Options configures a Store. cache.Options describes the fields.
type Options struct {
	Dir          string
	Disk, Memory int64
	FS           disk.FS
	Log          *zap.Logger
	Landed       func(Ref, content.Desc, disk.Keeping)
}

// Store is the data directory and the memory tier in front of it.
type Store struct {
	Memory   *Memory
	Disk     *disk.Store
	Metadata *metadata.DB
	Catalog  *catalog.Catalog

	policy   *policy.Policy
	log      *zap.Logger
	landed   func(Ref, content.Desc, disk.Keeping)
	received simplelru.LRUCache[bounded.Fingerprint, time.Time] // when a client last received a complete blob, by receipt
	rehashes merge.Group[*disk.Entry, struct{}]
}

// Open opens the data directory.
func Open(p *policy.Policy, o Options) (*Store, error) {
	d, err := disk.OpenStore(o.Dir, o.Disk, o.FS, o.Log)
	if err != nil {
		return nil, err
	}
	memory, err := newMemory(o.Memory)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	s := &Store{
		Memory: memory, Disk: d, Metadata: metadata.Open(d.In("facts.db"), o.Log),
		policy: p, log: o.Log, landed: o.Landed, received: bounded.NewLRU[bounded.Fingerprint, time.Time](maxReceived),
	}
	s.Catalog = catalog.New(s.Metadata, p.Now, s.PeekManifest)
	return s, nil
}

// Stop cancels the verifications that are running.
func (s *Store) Stop() { s.rehashes.Close() }

// Close writes the metadata to disk and releases the directory.
func (s *Store) Close() error {
	s.Metadata.Close()
	s.Memory.close()
	return s.Disk.Close()
}

// Holds reports whether content is in memory or on disk.
func (s *Store) Holds(d Digest) bool {
	_, ok := s.Memory.Get(d)
	return ok || s.Disk.Holds(d)
}

// IsNeeded reports whether a stored manifest contains a part, apart from the manifests that are to be ignored.
func (s *Store) IsNeeded(part Digest, ignores func(manifest Digest) bool) bool {
	for parent := range s.Catalog.Parents(part) {
		if !ignores(parent) && s.Holds(parent) {
			return true
		}
	}
	return false
}

// Lookup returns stored content and counts that as a use. The result is either a verified document, or the file of a large blob, which
// the caller must close. Both are nil if the content is not stored.
func (s *Store) Lookup(kind content.Kind, d Digest) (*Document, *disk.StoredFile, Tier) {
	return s.lookup(kind, d, true)
}

// Peek is Lookup without any effect on what is evicted or kept in memory.
func (s *Store) Peek(kind content.Kind, d Digest) (*Document, *disk.StoredFile, Tier) {
	return s.lookup(kind, d, false)
}

// Document is Lookup for a manifest or a list. It returns nil if that is not stored.
func (s *Store) Document(kind content.Kind, d Digest) *Document {
	doc, _, _ := s.Lookup(kind, d)
	return doc
}

// PeekDocument is Peek for a manifest, a list or a small blob. It returns nil if that is not stored.
func (s *Store) PeekDocument(kind content.Kind, d Digest) *Document {
	doc, largeBlob, _ := s.Peek(kind, d)
	if largeBlob != nil {
		_ = largeBlob.Close() // nothing was read from it
	}
	return doc
}

// PeekManifest is PeekDocument for the packages that only read manifests.
func (s *Store) PeekManifest(d Digest) *manifest.Document {
	if doc := s.PeekDocument(content.KindManifest, d); doc != nil {
		return &doc.Document
	}
	return nil
}

func (s *Store) lookup(kind content.Kind, d Digest, isUse bool) (*Document, *disk.StoredFile, Tier) {
	// A manifest that was read as a blob has not been parsed, and so has no media type.
	if doc, ok := s.Memory.Get(d); ok && (kind != content.KindManifest || doc.MediaType != "") {
		return doc, nil, FromMemory
	}
	open := s.Disk.Peek
	if isUse {
		open = s.Disk.Open
	}
	file, ok := open(d)
	if !ok {
		return nil, nil, 0
	}
	if kind == content.KindBlob && file.Size > SmallBlob {
		return nil, file, FromDisk
	}
	defer func() { _ = file.Close() }()
	defer s.chargeRead(kind, file.Size, isUse).Release()
	doc := readDocument(kind, d, file)
	if doc == nil {
		return nil, nil, 0
	}
	if isUse && file.Keeping() != disk.Passing {
		s.Memory.Put(doc)
	}
	return doc, nil, FromDisk
}

// chargeRead charges the memory for reading a large document from the disk. A use waits for it, however long that takes: stored content
// is always served. It waits even if its client leaves, because callers would take a failed lookup for missing content, and download it
// or report it as lost. The waiting request still counts against its client's connections. A peek does not wait, because its caller may
// hold a lock.
func (s *Store) chargeRead(kind content.Kind, size int64, isUse bool) *inflight.Lease {
	if kind == content.KindBlob || size <= inflight.Free || size > MaxList {
		return nil
	}
	lease := s.Disk.Documents.NewLease(nil)
	if isUse {
		_ = lease.Await(context.Background(), size*inflight.Overhead) // it fails only if the context ends
	} else {
		lease.Charge(size * inflight.Overhead)
	}
	return lease
}

// readDocument reads and verifies a file. It returns nil if that is corrupt, or is not a document of this kind.
func readDocument(kind content.Kind, d Digest, file *disk.StoredFile) *Document {
	if file.Size > MaxList {
		return nil
	}
	data := make([]byte, file.Size)
	if _, err := io.ReadFull(file, data); err != nil || !d.Names(data) {
		file.DropDamaged(errors.Join(err, content.ErrCorrupt))
		return nil
	}
	file.SetVerified()
	doc, err := Parse(kind, data)
	if err != nil {
		return nil // a blob was requested as a manifest, and only its registry can say what the response should be
	}
	doc.Digest = d
	return doc
}

// Put stores a verified document, and records what a manifest refers to.
func (s *Store) Put(ref Ref, doc *Document, keeping disk.Keeping) {
	s.Memory.Put(doc)
	if keeping != disk.Passing { // otherwise another member stores it
		s.writeBriefly(ref, doc.Desc, doc.Data, keeping)
	}
	if ref.Kind == content.KindManifest {
		s.Catalog.RecordParts(&doc.Document)
	}
}

// Touch marks a document and its children as used, at most once a second. It also writes a manifest back to the disk that only the
// memory tier still has.
func (s *Store) Touch(ref Ref, doc *Document) {
	now := time.Now().Unix()
	if doc.touched.Load() == now || doc.touched.Swap(now) == now { // a load leaves the cache line shared among CPUs
		return
	}
	if ref.Kind == content.KindManifest && !s.Disk.Holds(doc.Digest) && s.policy.IsHomeOf(ref) {
		s.writeBriefly(ref, doc.Desc, doc.Data, disk.Kept)
	}
	used := make([]disk.Key, 0, len(doc.Children)+1)
	for _, child := range doc.Children {
		used = append(used, disk.Key{Digest: child.Digest})
	}
	s.Disk.Touch(append(used, disk.Key{Digest: doc.Digest})...)
}

// Restore writes content back to the disk that only the memory tier still has, unless this member does not store it.
func (s *Store) Restore(ref Ref, d content.Desc, data []byte) {
	if data == nil || s.Disk.Holds(d.Digest) {
		return
	}
	if keeping := s.policy.Keeping(ref, false); keeping != disk.Passing {
		s.Disk.WriteUntilStalled(func() { s.write(ref, d, data, keeping) })
	}
}

// Retain keeps content on the disk whichever member owns it (see content.WithKeep). data is nil unless the content is in memory.
func (s *Store) Retain(ref Ref, d content.Desc, data []byte) {
	if data == nil || s.Disk.Holds(d.Digest) {
		s.Disk.SetRetention(d.Digest, disk.Kept)
		return
	}
	s.Disk.WriteUntilStalled(func() { s.write(ref, d, data, disk.Kept) })
}

// writeBriefly is write for a client's pull, which the memory tier can serve while the disk is slow or hangs.
func (s *Store) writeBriefly(ref Ref, d content.Desc, data []byte, keeping disk.Keeping) {
	s.Disk.WriteUnlessStalled(disk.BriefWrite, func() { s.write(ref, d, data, keeping) })
}

func (s *Store) write(ref Ref, d content.Desc, data []byte, keeping disk.Keeping) {
	if err := s.Disk.StoreBytes(d.Digest, data, keeping); err != nil {
		s.log.Debug("stored in memory only", zap.Stringer("ref", ref), zap.Error(err))
		return
	}
	s.Announce(ref.At(d.Digest), d, keeping)
}

// Announce calls Options.Landed for a blob or a manifest that was just written to the disk.
func (s *Store) Announce(ref Ref, d content.Desc, keeping disk.Keeping) {
	if keeping != disk.Passing && s.landed != nil && IsContent(ref) {
		s.landed(ref, d, keeping)
	}
}

// IsContent reports whether ref is a blob or a manifest, as opposed to a list.
func IsContent(ref Ref) bool { return ref.Kind == content.KindBlob || ref.Kind == content.KindManifest }
