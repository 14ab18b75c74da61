package bundle

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
)

// A small blob, such as a config or a signature, is read while planning, which saves a request. A little memory is set aside for that.
const smallBlob, maxPrefetched = 16 << 10, 4 << 20

// findBlobs asks the source for the blobs of an image that the receiver lacks. A blob's real size counts, not that in its manifest:
// docker and podman pull an image with a wrong one.
func (r Request) findBlobs(ctx context.Context, name content.Ref, f *found, lost map[content.Digest]error) error {
	var mu sync.Mutex // guards f.lacks and f.embedded
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(planBlobs)
	for n, b := range f.Blobs {
		g.Go(func() error {
			if _, ok := r.has(b.Digest); ok {
				return nil
			}
			keep := func(data []byte) {
				mu.Lock()
				defer mu.Unlock()
				f.embedded[b.Digest], f.Blobs[n].Size = data, int64(len(data))
			}
			a, err := content.Answer{}, lost[b.Digest]
			if err == nil && b.Size > 0 && b.Size <= smallBlob && r.prefetched.Add(b.Size) <= maxPrefetched {
				if _, data, err := content.ReadAll(ctx, r.Source, name.Blob(b.Digest), b.Size); err == nil {
					keep(data)
					return nil
				}
			}
			if err == nil {
				a, err = r.Source.Resolve(ctx, name.Blob(b.Digest), content.Whole)
			}
			if err == nil && a.Size >= 0 {
				f.Blobs[n].Size = a.Size
			}
			if !errors.Is(err, content.ErrNotFound) && !(b.Foreign && content.IsAbsent(err)) {
				return err
			}
			if data, isEmbedded := embeddedBlob(f.Manifests, b.Digest); isEmbedded {
				keep(data)
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			f.lacks[b.Digest] = true
			return nil
		})
	}
	return g.Wait()
}

// embeddedBlob returns a blob that a manifest has in the data field of its descriptor.
func embeddedBlob(manifests []warm.Manifest, d content.Digest) (data []byte, ok bool) {
	for _, m := range manifests {
		var doc struct {
			Config struct{ Data []byte }
			Layers []struct{ Data []byte }
		}
		_ = json.Unmarshal(m.Body, &doc) // what cannot be read embeds nothing
		for _, entry := range append(doc.Layers, doc.Config) {
			if entry.Data != nil && d.Names(entry.Data) {
				return entry.Data, true
			}
		}
	}
	return nil, false
}
