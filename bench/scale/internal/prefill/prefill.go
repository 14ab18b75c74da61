// Package prefill writes pushed images directly to a store, which is much faster than going through a server.
package prefill

import (
	"bytes"
	"context"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Open opens the store in a data directory. It syncs nothing, and all registries are hosted.
func Open(ctx context.Context, dir string) (*cache.Cache, error) {
	return cache.New(ctx, nil, cache.Options{Dir: dir, Disk: 1 << 40, FS: noSync{}, Hosted: func(string) bool { return true }, ScrubRate: -1})
}

// Push stores an OCI image manifest, after the blobs that its repository does not have yet.
func Push(ctx context.Context, c *cache.Cache, ref content.Ref, manifest []byte, blobs ...[]byte) error {
	for _, blob := range blobs {
		upload, err := c.StartUpload(ref, "")
		if err == nil {
			err = upload.Finish(ctx, bytes.NewReader(blob), 0, content.Sum(blob), func() {})
		}
		if err != nil {
			return err
		}
	}
	_, err := c.Push(ctx, cache.Push{Ref: ref, MediaType: content.TypeImage, Data: manifest})
	return err
}
