package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/earlier"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/receiver"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/sender"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// A delta describes a gzip layer by its difference from older layers. Package delta explains these types and functions.
type (
	DeltaLayer  = delta.Layer
	DeltaTarget = delta.Target
)

// The errors of MakeDelta and ApplyDelta.
var (
	ErrDeltaUnfit   = delta.ErrUnfit
	ErrDeltaDamaged = delta.ErrDamaged
)

// MakeDelta writes the delta that gives a layer from old ones.
func MakeDelta(ctx context.Context, w io.Writer, layer io.ReaderAt, target DeltaTarget, old []DeltaLayer) error {
	return delta.Make(ctx, w, layer, target, old)
}

// ApplyDelta writes the layer that a delta describes. The caller must verify its digest.
func ApplyDelta(ctx context.Context, w io.Writer, d io.Reader, target DeltaTarget, old []DeltaLayer) error {
	return delta.Apply(ctx, w, d, target, old)
}

// OldLayers returns the layers of an earlier image from which to make a layer of a new one; nil: none is of use.
func OldLayers(layer Digest, image, earlierImage []Desc) []Digest {
	return earlier.OldLayers(layer, image, earlierImage)
}

// The two ends of a line that deltas are sent over. Their packages explain them.
type (
	DeltaSender          = sender.Sender
	DeltaReceiver        = receiver.Receiver
	DeltaReceiverOptions = receiver.Options
	DeltaUpstream        = receiver.Upstream
	DeltaPlace           = receiver.Place
	DeltaMode            = receiver.Mode
)

// When deltas are asked for.
const (
	DeltasAuto   = receiver.Auto
	DeltasAlways = receiver.Always
	DeltasNever  = receiver.Never
)

// NewDeltaSender returns what makes deltas of this cache's layers, as many at a time as it has processors. Close it before the cache.
func (c *Cache) NewDeltaSender(processors int) *DeltaSender {
	return sender.New(cacheForDeltas{c}, c.disk, processors, c.log)
}

// NewDeltaReceiver returns the source that gets new layers as deltas from those in this cache. Close it before the cache.
func (c *Cache) NewDeltaReceiver(o DeltaReceiverOptions) *DeltaReceiver {
	return receiver.New(o, cacheForDeltas{c}.openStored, c.disk, c.log)
}

// EarlierLayers returns from which layers of earlier images a layer can be made, by the manifests and tags that this cache has.
func (c *Cache) EarlierLayers(_ context.Context, layer Ref) content.Earlier {
	repo := earlier.Repository{Seen: map[Digest]time.Time{}, Tags: map[string]Digest{}, Parents: c.ParentsOf}
	c.metadata.Scan(repoAccessPrefix(layer.Registry, layer.Repo)+string(rune('0'+KindManifest)), func(key string, value []byte) bool {
		ref, _, isKey := parseAccessKey(key)
		if access, ok := decodeAccess(value); ok && isKey {
			repo.Seen[ref.Digest] = access.at
		}
		return true
	})
	c.catalog.EachTag(layer, func(tag Ref, n tagRecord) { repo.Tags[tag.Tag] = n.Digest })
	repo.History = func(tag string) (all []Digest) {
		for _, version := range c.History(Ref{Registry: layer.Registry, Repo: layer.Repo, Kind: KindManifest, Tag: tag}) {
			all = append(all, version.Digest)
		}
		return all
	}
	repo.Manifest = func(d Digest) *manifest.Document {
		if doc, _, _ := c.lookup(layer.Repository(), d, false); doc != nil {
			return &doc.Document
		}
		return nil
	}
	return repo.For(layer.Digest)
}

// cacheForDeltas is what both ends need of a Cache: see sender.Cache.
type cacheForDeltas struct{ *Cache }

func (c cacheForDeltas) Allows(ctx context.Context, layer Ref) error {
	_, err := c.Stat(ctx, layer)
	return err
}

func (c cacheForDeltas) Fetch(ctx context.Context, layer Ref) (DeltaLayer, io.Closer, error) {
	b, err := c.Open(content.WithClient(ctx, ""), layer, Whole) // no further layers are fetched ahead
	if err != nil {
		return DeltaLayer{}, nil, err
	}
	if err := b.Prove(ctx); err != nil {
		return DeltaLayer{}, nil, errors.Join(err, b.Close())
	}
	return c.layerOf(b)
}

func (c cacheForDeltas) openStored(ctx context.Context, layer Ref) (DeltaLayer, io.Closer, error) {
	b, err := c.Cache.openStored(ctx, content.RequestOf(ctx, layer))
	if err != nil {
		return DeltaLayer{}, nil, err
	}
	return c.layerOf(b)
}

// layerOf returns the bytes of a complete blob, which it closes.
func (c cacheForDeltas) layerOf(b *Blob) (DeltaLayer, io.Closer, error) {
	defer func() { _ = b.Close() }()
	if data := b.Bytes(); data != nil {
		return DeltaLayer{ReaderAt: bytes.NewReader(data), Size: b.Size}, io.NopCloser(nil), nil
	}
	file, ok := c.disk.Peek(b.Digest)
	if !ok {
		return DeltaLayer{}, nil, ErrNoRoom
	}
	return DeltaLayer{ReaderAt: file, Size: file.Size}, file, nil
}
