package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/dgraph-io/ristretto/v2"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/download"
)

// openStored opens stored content if it may be served for ref. The error is ErrNotHeld if there is none. It is
// errNoProof if there is, but ref's registry has not proven that it has the content.
func (c *Cache) openStored(ctx context.Context, req Request) (*Blob, error) {
	doc, file, from := c.lookup(req.Ref, req.Ref.Digest, true)
	switch {
	case doc != nil:
		if err := c.authorize(ctx, req, doc.Size); err != nil {
			return nil, err
		}
		return c.documentBlob(req, answer{Found: Found{Desc: doc.Desc, From: from}, doc: doc}), nil
	case file == nil:
		return nil, ErrNotHeld
	case !c.hasStoredSize(req.Ref, file):
		return nil, errors.Join(ErrNotHeld, file.Close())
	}
	if err := c.authorize(ctx, req, file.Size); err != nil {
		_ = file.Close()
		return nil, err
	}
	found := Found{Desc: Desc{Digest: req.Ref.Digest, Size: file.Size}, From: from}
	return &Blob{found, c, c.downloads.NewBlob(req, file.Size, download.File{StoredFile: file})}, nil
}

// hasStoredSize reports whether a file has the size that it had when it was verified. After a clean stop the content of
// files is trusted, but their size is still checked. A file with another size is removed.
func (c *Cache) hasStoredSize(ref Ref, file *disk.StoredFile) bool {
	l, ok := decodeAccess(c.metadata.Get(proofKey(ref.Registry, ref.Digest)))
	if !ok || l.size == file.Size {
		return true
	}
	file.DropDamaged(fmt.Errorf("the file has %d bytes, %d were stored", file.Size, l.size))
	return false
}

// lookup returns stored content: verified and complete in memory, or the file of a large blob, which the caller must close.
// Without use, it does not count as used, and is not kept in memory.
func (c *Cache) lookup(ref Ref, d Digest, use bool) (*document, *disk.StoredFile, Tier) {
	if doc, ok := c.memory.get(d); ok && (ref.Kind != KindManifest || doc.MediaType != "") { // it may be there as a blob
		return doc, nil, FromMemory
	}
	open := c.disk.Peek
	if use {
		open = c.disk.Open
	}
	file, ok := open(d)
	if !ok {
		return nil, nil, 0
	}
	if ref.Kind == KindBlob && file.Size > smallBlob {
		return nil, file, FromDisk
	}
	defer func() { _ = file.Close() }()
	if file.Size > maxList {
		return nil, nil, 0
	}
	data := make([]byte, file.Size)
	if _, err := io.ReadFull(file, data); err != nil || !d.Names(data) {
		file.DropDamaged(errors.Join(err, ErrCorrupt))
		return nil, nil, 0
	}
	file.SetVerified()
	doc, err := parse(ref.Kind, data)
	if err != nil {
		return nil, nil, 0 // the blob is not a manifest; only the upstream registry can say what is correct
	}
	doc.Digest = d
	if k := file.Keeping(); use && k != disk.Passing {
		c.memory.put(doc)
	}
	return doc, nil, FromDisk
}

// storedDocument returns a manifest or a list from memory or from disk.
func (c *Cache) storedDocument(ref Ref, d Digest) (*document, Tier) {
	doc, _, from := c.lookup(ref, d, true)
	return doc, from
}

// documentBlob returns a Blob for content that is complete in memory.
func (c *Cache) documentBlob(req Request, a answer) *Blob {
	a.Desc = a.doc.Desc
	if req.Ref.Kind == KindBlob { // whose requests are counted by openAny
		a.MediaType = "" // it may be there as a manifest
	} else {
		c.touch(req.Ref, a.doc)
	}
	return &Blob{a.Found, c, c.downloads.NewBlob(req, a.Size, download.Memory(a.doc.Data))}
}

// touch marks a manifest and its children as used, so that they are evicted later. If the manifest is only in memory,
// and this member is to store it, touch writes it to disk. It does so at most once a second.
func (c *Cache) touch(ref Ref, doc *document) {
	now := time.Now().Unix()
	if doc.Touched.Load() == now || doc.Touched.Swap(now) == now { // a load leaves the cache line shared among CPUs
		return
	}
	if ref.Kind == KindManifest && !c.disk.Holds(doc.Digest) && c.Keeps(ref) {
		c.storeOnDisk(ref, doc.Desc, doc.Data, disk.Kept)
	}
	used := make([]disk.Key, 0, len(doc.Children)+1)
	for _, k := range doc.Children {
		used = append(used, disk.Key{Digest: k.Digest})
	}
	c.disk.Touch(append(used, disk.Key{Digest: doc.Digest})...)
}

// restore writes content back to the disk that is only in memory, unless this member does not store it.
func (c *Cache) restore(ref Ref, d Desc, data []byte) {
	if data == nil || c.disk.Holds(d.Digest) {
		return
	}
	if k := c.keeping(ref, false); k != disk.Passing {
		c.storeOnDisk(ref, d, data, k)
	}
}

// storeOnDisk writes content that is complete in memory to disk.
func (c *Cache) storeOnDisk(ref Ref, d Desc, data []byte, k disk.Keeping) {
	if err := c.disk.StoreBytes(d.Digest, data, k); err != nil {
		c.log.Debug("stored in memory only", zap.Stringer("ref", ref), zap.Error(err))
		return
	}
	c.announce(ref.At(d.Digest), d, k)
}

// holds reports whether content is in memory or on disk.
func (c *Cache) holds(d Digest) bool {
	_, ok := c.memory.get(d)
	return ok || c.disk.Holds(d)
}

// Holds reports whether content is stored. It does not check permissions.
func (c *Cache) Holds(d Digest) bool { return c.disk.Holds(d) }

// Knows reports whether there is metadata for a tag, however old. It makes no request.
func (c *Cache) Knows(ref Ref) bool {
	return c.lookupTag(Request{Ref: ref}).exists()
}

// memory is the memory tier. It has small, verified content that is ready to be sent. Entries may disappear at any
// time, and a new one may be dropped. No code may rely on finding an entry.
type memory struct {
	// gate is locked for reading while the cache is used, because it must not be used while it closes.
	gate sync.RWMutex
	tier *tier
}

type tier = ristretto.Cache[string, *document]

const (
	// smallBlob is the maximum size of a blob in memory. Configs and most of the requested blobs are smaller. In a
	// registry's trace, manifests and blobs up to this size get 72 % of the requests and have 239 MB in total.
	smallBlob = 64 << 10
	// overhead is the memory for an entry in addition to its bytes. childSize is the memory for each child of a
	// manifest.
	overhead, childSize = 512, 80
	// typicalSize is the assumed average size of an entry. It determines the number of counters.
	typicalSize = 4 << 10
)

// newMemory creates a memory tier with this budget in bytes.
func newMemory(budget int64) (*memory, error) {
	t, err := newTier(budget)
	return &memory{tier: t}, err
}

func newTier(budget int64) (*tier, error) {
	return ristretto.NewCache(&ristretto.Config[string, *document]{
		NumCounters:        max(1000, 10*budget/typicalSize), // ten for each entry, according to its documentation
		MaxCost:            max(1, budget),                   // 0 would be an error
		BufferItems:        64,                               // the value in its documentation
		IgnoreInternalCost: true,
		// Entries here never expire, so the default check every 2.5 seconds is not needed.
		TtlTickerDurationInSec: int64((24 * time.Hour).Seconds()),
	})
}

func (m *memory) get(d Digest) (*document, bool) {
	m.gate.RLock()
	defer m.gate.RUnlock()
	doc, ok := m.tier.Get(d.Key())
	return doc, ok && doc.Digest == d // keys are hashed, so two of them may collide
}

func (m *memory) put(doc *document) {
	m.gate.RLock()
	defer m.gate.RUnlock()
	m.tier.Set(doc.Digest.Key(), doc, int64(len(doc.Data)+childSize*len(doc.Children)+overhead))
}

func (m *memory) drop(d Digest) {
	m.gate.RLock()
	defer m.gate.RUnlock()
	m.tier.Del(d.Key())
}

// bytes returns the memory that all entries use.
func (m *memory) bytes() int64 {
	return m.tier.MaxCost() - m.tier.RemainingCost()
}

func (m *memory) close() {
	m.gate.Lock()
	defer m.gate.Unlock()
	m.tier.Close()
}

// keeping returns how long the content of ref is kept. With wanted it is Kept, whichever member owns it.
func (c *Cache) keeping(ref Ref, wanted bool) disk.Keeping {
	if wanted || c.o.Keep == nil {
		return disk.Kept
	}
	return c.o.Keep(ref)
}

// Keeps reports whether this member stores the content of ref after it was fetched.
func (c *Cache) Keeps(ref Ref) bool { return c.keeping(ref, false) == disk.Kept }

// owns reports whether other members request this content from this member.
func (c *Cache) owns(ref Ref) bool { return c.o.Owns != nil && c.o.Owns(ref) }

// reportCorrupt reports that a member sent corrupt bytes. It returns whether the report was sent.
func (c *Cache) reportCorrupt(ref Ref, member string) bool {
	report := c.o.ReportCorrupt
	if report == nil {
		report = c.o.Lied
	}
	if member == "" || report == nil {
		return false
	}
	report(ref, member)
	return true
}

// announce calls Options.Landed for new content that is stored.
func (c *Cache) announce(ref Ref, d Desc, k disk.Keeping) {
	if k != disk.Passing && c.o.Landed != nil && (ref.Kind == KindBlob || ref.Kind == KindManifest) {
		c.o.Landed(ref, d, k)
	}
}

// retain keeps content that is stored or in memory, whichever member owns it, because its reader has asked for that
// (see WithKeep). Content that is only in memory is written to disk. A running download handles this itself.
func (c *Cache) retain(ref Ref, b *Blob) {
	switch {
	case b.Bytes() == nil || c.disk.Holds(b.Digest):
		c.Rank(b.Digest, false)
	default:
		c.storeOnDisk(ref, b.Desc, b.Bytes(), disk.Kept)
	}
}

// Rank marks stored content as a hot copy or as this member's own content.
func (c *Cache) Rank(d Digest, hotCopy bool) {
	k := disk.Kept
	if hotCopy {
		k = disk.HotCopy
	}
	c.disk.SetRetention(d, k)
}
