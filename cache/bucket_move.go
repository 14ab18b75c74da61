package cache

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

const (
	// moveRetry is the pause after images could not be moved.
	moveRetry = time.Minute
	// moveCheck is how often a member of a cluster looks for more images.
	moveCheck = 2 * time.Second
)

// Moving says how far the upload of images is that were pushed before there was a bucket.
type Moving struct {
	Images, Moved     int
	Bytes, MovedBytes int64 // what several images share counts once
	Err               error // why the last image that failed is not in the bucket yet; it is tried again
}

// Moving returns how far that is, since the start of this process; nil if there is nothing to move.
func (c *Cache) Moving() *Moving { return c.moving.Load() }

// moveToBucket uploads what was pushed before there was a bucket, the oldest first. Until then it is served from the disk. In a
// cluster that never ends: members that have no bucket yet, or are about to stop, hand their images to this one.
func (c *Cache) moveToBucket(ctx context.Context) {
	c.hosted.Wait()
	var now Moving
	counted := map[Digest]bool{}
	for ctx.Err() == nil {
		changes := c.hosted.Changes()
		old := slices.DeleteFunc(c.hosted.Manifests(), func(m hosted.PushedManifest) bool { return !c.policy.InBucket(m.Ref.Registry) })
		if len(old) == 0 {
			c.moving.Store(nil)
			if c.o.Owns == nil {
				return
			}
			for system.Sleep(ctx, moveCheck) == nil && c.hosted.Changes() == changes {
			}
			continue
		}
		slices.SortStableFunc(old, func(a, b hosted.PushedManifest) int { return a.At.Compare(b.At) })
		now.Images = now.Moved + len(old)
		now.Bytes = now.MovedBytes + sizeOfAll(old, maps.Clone(counted))
		now.Err = nil
		c.moving.Store(new(now))
		for i, m := range old {
			err := c.moveManifest(ctx, m, false)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				now.Err = err
				c.log.Warn("a pushed image is not in the bucket yet", zap.Stringer("image", m.Ref), zap.Error(err))
			} else {
				now.Moved++
				now.MovedBytes += sizeOfAll(old[i:i+1], counted)
			}
			c.moving.Store(new(now))
		}
		c.log.Info("moved pushed images to the bucket", zap.Int("images", now.Moved), zap.Int("left", now.Images-now.Moved))
		if now.Err != nil {
			_ = system.Sleep(ctx, moveRetry)
		}
	}
}

// sizeOfAll returns the size of the content of some images that was not counted before.
func sizeOfAll(images []hosted.PushedManifest, counted map[Digest]bool) (n int64) {
	for _, m := range images {
		for _, x := range m.Contents() {
			if !counted[x.Digest] {
				counted[x.Digest] = true
				n += x.Size
			}
		}
	}
	return n
}

// moveFirst moves images that are about to be changed. Otherwise a deleted one would come back, and a tag that must not change would.
func (c *Cache) moveFirst(ctx context.Context, names ...Ref) error {
	for _, name := range names {
		if m, ok := c.hosted.Pushed(name); ok {
			if err := c.moveManifest(ctx, m, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// moveManifest uploads an image, unless the bucket has it or it was deleted there later. If the bucket has the tag too, it decides which
// image gets it: while servers get the bucket one after the other, those without it still take pushes. Only if damaged is true, an image
// is moved whose layers are lost; another member may have them.
func (c *Cache) moveManifest(ctx context.Context, m hosted.PushedManifest, damaged bool) error {
	there, deleted, at, err := c.o.Bucket.Known(ctx, m.Ref)
	if err != nil {
		return err
	}
	if deleted && !m.At.After(at) || there && m.Ref.Tag != "" && m.At.Equal(at) { // a manifest may be there without all of its parts
		c.hosted.Drop(m.Pin)
		return nil
	}
	manifests := slices.DeleteFunc(m.Contents(), func(x Part) bool { return x.Ref.Kind != KindManifest })
	if n := len(m.MergedIndexes()); n > 0 { // these need the platforms too
		own := manifests[:len(manifests)-n]
		manifests = slices.Concat(own[:1], m.MergedIndexes(), own[1:])
	}
	for i, x := range slices.Backward(manifests) { // an index comes before what it needs
		doc := c.store.Document(x.Ref.Kind, x.Digest)
		if doc == nil {
			return fmt.Errorf("%s is corrupt: %w", x.Ref, content.ErrNotHeld)
		}
		wasSparse := slices.ContainsFunc(doc.Children, func(k manifest.Child) bool {
			return !k.Elsewhere && !slices.ContainsFunc(m.Parts, func(x Part) bool { return x.Digest == k.Digest })
		})
		push := Push{Ref: x.Ref, Data: doc.Data, Gaps: true, Sparse: damaged || wasSparse, At: m.At}
		if i == 0 && m.Ref.Tag != "" {
			push.Tags = []string{m.Ref.Tag}
		}
		if _, err := c.pushToBucket(ctx, push); err != nil && !errors.Is(err, ErrRemoved) {
			return err
		}
	}
	for _, x := range m.Contents() { // they stay readable without the pin
		c.permissions.Prove(Request{Ref: x.Ref}, x.Size)
	}
	c.hosted.Drop(m.Pin)
	return nil
}
