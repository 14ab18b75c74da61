package cache

import (
	"context"
	"time"
)

// This file has when tags were pulled, and the rules that keep pushed tags.

// pulledEvery is how exactly the last pull of a tag is known.
const pulledEvery = time.Minute

// MarkPulled records that a client has asked for a tag.
func (c *Cache) MarkPulled(tag Ref) {
	if req := (Request{Ref: tag}); !c.pulled.isActive(req) {
		c.pulled.begin(req, pulledEvery)
		c.catalog.MarkPulled(tag)
		if c.inBucket(tag.Registry) {
			c.o.Bucket.KeepPulled(tag, cacheForBucket{c})
		}
	}
}

// Pulled returns when a client last asked this cache for a tag, to the minute; zero: it is not known.
func (c *Cache) Pulled(tag Ref) time.Time { return c.catalog.Pulled(tag) }

// pulledAnywhere is Pulled for all members of the cluster.
func (c *Cache) pulledAnywhere(ctx context.Context, tags []Ref) (at []time.Time, err error) {
	at = make([]time.Time, len(tags))
	if c.o.PulledElsewhere != nil {
		if at, err = c.o.PulledElsewhere(ctx, tags); err != nil {
			return nil, err
		}
	}
	for i, tag := range tags {
		at[i] = later(at[i], c.Pulled(tag))
	}
	return at, nil
}

// tagRule returns how a pushed tag is handled.
func (c *Cache) tagRule(tag Ref) PushRule {
	switch {
	case c.o.TagRule != nil:
		return c.o.TagRule(tag)
	case c.o.PushRule != nil:
		return c.o.PushRule(tag.Repository())
	}
	return PushRule{}
}
