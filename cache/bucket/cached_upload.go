package bucket

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// upload is something to write to the bucket: a blob, a manifest, or what a tag stands for.
type upload struct {
	ref    content.Ref
	digest content.Digest // of a tag
	at     time.Time      // when the registry confirmed it

	needsLogin bool // see record
}

// copyOf returns the key of a blob in Cached.copies.
func copyOf(blob content.Ref) content.Ref {
	return content.Ref{Registry: blob.Registry, Digest: blob.Digest}
}

const (
	// uploaders is how many uploads run at the same time. They are few, because they take bandwidth from pulls.
	uploaders = 2
	// maxQueue is how many uploads wait. If the bucket is slower than the registries, more are dropped.
	maxQueue = 10_000
	// uploadPatience is how long an upload is tried again.
	uploadPatience = 5 * time.Second
	// keepTries is how often something is uploaded again while the bucket answers other requests.
	keepTries = 3
	// tagEvery is how often the time of an unchanged tag is written.
	tagEvery = 12 * time.Hour
)

// Upload uploads content in the background, if its registry has sent it. It must be stored on this machine.
func (c *Cached) Upload(ref content.Ref) {
	if r, ok := c.fetched.Peek(ref); ok && c.fetched.Remove(ref) {
		c.enqueue(upload{ref: ref, needsLogin: r.needsLogin})
	}
}

// Keep uploads content that is stored on this machine, unless the bucket has it. It waits while the bucket cannot be used.
func (c *Cached) Keep(ctx context.Context, ref content.Ref) error {
	return c.keep(ctx, upload{ref: ref, needsLogin: c.needsLogin(ref, content.Unasked)}, func() (bool, error) {
		_, err := c.getFirst(ctx, ref)
		return err == nil, err
	})
}

// KeepTag uploads what the registry has said about a tag, unless the bucket has a later answer.
func (c *Cached) KeepTag(ctx context.Context, tag content.Ref, d content.Digest, asOf time.Time) error {
	return c.keep(ctx, upload{tag, d, asOf, c.needsLogin(tag, content.Unasked)}, func() (bool, error) {
		last, _, err := c.lastTag(ctx, tag)
		return err == nil && !last.At.Before(asOf), err
	})
}

func (c *Cached) keep(ctx context.Context, u upload, has func() (bool, error)) error {
	for tries := 0; tries < keepTries; {
		for c.pause() > 0 {
			if err := system.Sleep(ctx, c.pause()); err != nil {
				return err
			}
		}
		there, err := has()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && there:
			return nil
		case err != nil && !errors.Is(err, content.ErrNotFound):
			continue // the bucket is down
		}
		if err = c.save(ctx, u); err == nil || errors.Is(err, content.ErrNotHeld) {
			return nil
		}
		tries++
	}
	c.counts.dropped.Add(1) // its file may be damaged
	return nil
}

// keepTag has the bucket remember what the registry says about a tag.
func (c *Cached) keepTag(tag content.Ref, d content.Digest, audience content.Audience) {
	now, needsLogin := time.Now(), c.needsLogin(tag, audience)
	last, ok := c.tags.Get(tag)
	isWritten := ok && last.digest == d && now.Sub(last.at) <= tagEvery && (needsLogin || !last.needsLogin)
	if !d.IsZero() && !isWritten {
		c.tags.Add(tag, &record{at: now, digest: d, needsLogin: needsLogin})
		c.enqueue(upload{tag, d, now, needsLogin})
	}
}

// lastTag returns what the registry said about a tag when some server asked it last. A client that gets only public images gets the last
// public response, if there is one.
func (c *Cached) lastTag(ctx context.Context, tag content.Ref) (last tagRecord, needsLogin bool, _ error) {
	all, err := c.getEach(ctx, tag)
	q := content.InquiryOf(ctx)
	for _, found := range all { // the public one first
		var r tagRecord
		isValid := json.Unmarshal(found.data, &r) == nil && !r.Digest.IsZero() // a corrupt one is written again
		isFinal := !last.Digest.IsZero() && (!r.At.After(last.At) || q != nil && q.PublicOnly)
		if isValid && !isFinal {
			last, needsLogin = tagRecord{Digest: r.Digest, At: r.At}, found.needsLogin && r.Digest != last.Digest
		}
	}
	if last.Digest.IsZero() {
		return last, false, cmp.Or(err, content.ErrNotFound)
	}
	return last, needsLogin, nil
}

func (c *Cached) enqueue(u upload) {
	select {
	case c.queue <- u:
	default:
		c.counts.dropped.Add(1)
	}
}

// uploadAll writes what is in the queue until the server stops. While the bucket is slow, it waits.
func (c *Cached) uploadAll() {
	for {
		select {
		case <-c.in.ends.Done():
			return
		case u := <-c.queue:
			for c.pause() > 0 && system.Sleep(c.in.ends, c.pause()) == nil {
			}
			if err := c.save(c.in.ends, u); err != nil {
				c.counts.dropped.Add(1)
				if !errors.Is(err, content.ErrNotHeld) { // it was evicted before its turn
					c.failed(c.in.ends, err)
				}
			}
		}
	}
}

func (c *Cached) save(ctx context.Context, u upload) error {
	err := c.write(ctx, u)
	if err == nil {
		c.missing.Remove(named(u.ref, u.needsLogin))
		c.missing.Remove(copyOf(u.ref))
		c.counts.uploaded.Add(1)
	}
	return err
}

func (c *Cached) write(ctx context.Context, u upload) error {
	if u.ref.Tag != "" {
		last, err := json.Marshal(tagRecord{Digest: u.digest, At: u.at.UTC()})
		if err != nil {
			return err
		}
		return c.in.write(ctx, c.keyOf(u.ref, u.needsLogin), last, Writing{Type: "application/json"})
	}
	f, size, err := c.Stored(u.ref)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	key, of := c.in.blobKey(u.ref.Digest), copyOf(u.ref)
	if u.ref.Kind == content.KindManifest {
		key = c.keyOf(u.ref, u.needsLogin)
	}
	if u.ref.Kind == content.KindManifest || !c.copies.Contains(of) {
		err := c.in.try(ctx, uploadPatience, func(ctx context.Context) error {
			return c.Objects.Put(ctx, key, f, size, Writing{SHA256: u.ref.Digest})
		})
		if err != nil || u.ref.Kind == content.KindManifest {
			return err
		}
		c.copies.Add(of, &record{})
	}
	return c.in.write(ctx, c.keyOf(u.ref, u.needsLogin), strconv.AppendInt(nil, size, 10), Writing{})
}
