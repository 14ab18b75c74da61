package cache

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

// Some update bots, such as Argo CD Image Updater, read the manifest of every tag, and have no User-Agent that would mark them as bulk. They
// are recognized by that behavior instead, and then leave the reserve of a pull rate limit to nodes. An admission controller reads no layers
// either, but only the few tags that are being deployed.

const (
	// A client is a crawler once it has read crawlerTags tags of a repository within crawlPeriod and none of its layers. It stays one until it
	// reads a layer, or pauses for that period.
	crawlerTags = 24
	crawlPeriod = 10 * time.Minute

	maxCrawls = 1 << 12
	// maxConfigSize is more than the configuration of any ordinary image.
	maxConfigSize = 128 << 10
)

// crawlers tracks the clients that are not known to run, build or copy images.
type crawlers struct {
	mu     sync.Mutex
	crawls simplelru.LRUCache[bounded.Fingerprint, *crawl]
}

// crawl is what one client has read of one repository since its last layer.
type crawl struct {
	tags        []bounded.Fingerprint
	first, last time.Time
}

// crawlKey identifies a client's program and a repository. ok is false for requests that are not tracked.
func crawlKey(client content.Requester, req Request) (key bounded.Fingerprint, ok bool) {
	if client.Runs || client.Bulk || client.Who == "" || !policy.IsForClient(req) {
		return 0, false
	}
	return bounded.FingerprintOf([...]string{client.Who, client.Agent, req.Ref.Registry, req.Ref.Repo}), true
}

// markCrawler counts a request for a manifest, and returns ctx with content.Requester.Crawls if its client is a crawler.
func (c *Cache) markCrawler(ctx context.Context, req Request) context.Context {
	if req.Ref.Kind != KindManifest {
		return ctx
	}
	client := content.RequesterOf(ctx)
	if key, ok := crawlKey(client, req); !ok || !c.crawlers.count(key, req.Ref.Tag) {
		return ctx
	}
	crawler := client // only this copy escapes to the heap
	crawler.Crawls = true
	return content.WithRequester(ctx, &crawler)
}

// count records a request for a tag, or for a digest if that is empty, and reports whether the client is a crawler.
func (c *crawlers) count(key bounded.Fingerprint, tag string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	x, isKnown := c.crawls.Get(key)
	switch {
	case isKnown && len(x.tags) >= crawlerTags && now.Sub(x.last) < crawlPeriod:
		x.last = now
		return true
	case !isKnown || now.Sub(x.first) >= crawlPeriod:
		x = &crawl{first: now}
		c.crawls.Add(key, x)
	}
	_, isSignature := content.AttachedTo(tag)
	if id := bounded.FingerprintOf(tag); tag != "" && !isSignature && !slices.Contains(x.tags, id) {
		x.tags, x.last = append(x.tags, id), now
	}
	return false
}

// endCrawl forgets the tags that a client has read if it gets a layer.
func (c *Cache) endCrawl(ctx context.Context, req Request, size int64) {
	key, ok := crawlKey(content.RequesterOf(ctx), req)
	if ok && c.crawlers.crawls.Contains(key) && (size > maxConfigSize || c.isLayer(req.Ref.Digest)) {
		c.crawlers.crawls.Remove(key)
	}
}

// isLayer reports whether a stored manifest has a blob as a layer.
func (c *Cache) isLayer(blob Digest) bool {
	for image := range c.catalog.Parents(blob) {
		if doc := c.store.PeekDocument(KindManifest, image); doc != nil {
			return slices.ContainsFunc(doc.Children, func(part manifest.Child) bool { return part.Layer && part.Digest == blob })
		}
	}
	return false
}
