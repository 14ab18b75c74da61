package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inflight"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// CachedOptions configures a Cached. All fields are required.
type CachedOptions struct {
	Objects Objects
	Prefix  string                // of all keys: content in it may be deleted at any time
	Next    func() content.Source // the registries
	Access  func(registry string) Access
	// Usable reports whether a tag that the registry confirmed at a time may be served while the registry cannot be asked.
	Usable func(tag content.Ref, asOf time.Time) bool
	// Stored opens content that is stored on this machine.
	Stored func(ref content.Ref) (f LocalFile, size int64, err error)
}

// LocalFile is content on this machine.
type LocalFile = hosted.LocalFile

// Access says whose login a registry gets.
type Access uint8

// Content of a registry with a login is served only if the registry allows it. That of a registry with clients' own logins is never
// in a bucket.
const (
	WithoutLogin Access = iota
	WithLogin
	WithClientsLogin
)

// Cached is the source of registries whose content is also kept in a bucket. So a server with an empty disk, or at another site, need
// not ask them again. The bucket only saves requests: if it is slow or down, the registry is asked at once. A slow bucket is
// waited for only if the registry fails too.
//
// The keys are those of pushed images. A repository gets only what the registry has sent for it.
type Cached struct {
	CachedOptions
	in      *Bucket
	fetched records // what the registry sends, to be uploaded once it is stored
	missing records // what the bucket did not have
	sizes   records // of blobs that the bucket has
	copies  records // blobs that this process has uploaded, for any repository of their registry
	tags    records // that this process has written
	silent  records // registries that have just left a request without a response
	queue   chan upload
	paused  atomic.Int64 // until when the bucket is not asked, in Unix nanoseconds
	down    atomic.Int64 // until when it is not even asked as a last resort while it is paused, because it was more than slow
	counts  struct{ found, missing, uploaded, dropped atomic.Uint64 }
}

// records are what a Cached remembers of the registries and the bucket. All have one type, because each instance of a generic type makes
// the program larger.
type records = simplelru.LRUCache[content.Ref, *record]

type record struct {
	at     time.Time      // when the registry last confirmed it, or when the bucket did not have it
	size   int64          // of a blob
	digest content.Digest // of a tag

	needsLogin bool // it is stored under the names for content that was fetched with a login: see cached_names.go
}

const (
	// answerTime is how long the bucket may be silent while a pull could use the registry. Then it is not asked for slowPause.
	answerTime, slowPause = time.Second, 10 * time.Second
	downPause             = time.Minute
	// missingFor is how long the bucket is not asked again for what it does not have.
	missingFor = 5 * time.Minute
	// A registry with a login is asked again whether it allows content after recentlyAllowed. If it cannot be asked, its answer is
	// valid for allowedFor.
	recentlyAllowed, allowedFor = time.Minute, 24 * time.Hour
)

var errSlow = fmt.Errorf("the bucket does not respond in time: %w", content.ErrUnavailable)

// NewCached returns a Cached. It makes no request. It must be closed.
func NewCached(o CachedOptions) *Cached {
	c := &Cached{CachedOptions: o, in: New(Options{Objects: o.Objects, Prefix: o.Prefix, Patience: uploadPatience}), queue: make(chan upload, maxQueue)}
	for _, r := range []*records{&c.fetched, &c.missing, &c.sizes, &c.copies, &c.tags, &c.silent} {
		*r, _ = lru.New[content.Ref, *record](maxKnown) // fails only for a size below 1
	}
	for range uploaders {
		c.in.background(c.uploadAll)
	}
	return c
}

// Close cancels the uploads.
func (c *Cached) Close() { c.in.Close() }

// CachedStats counts since the start.
type CachedStats struct {
	Found, Missing    uint64 // requests for content that the bucket had, and that went to the registry
	Uploaded, Dropped uint64 // blobs and manifests, and those that were not uploaded because the bucket was slow or down
}

// Stats returns the counters.
func (c *Cached) Stats() CachedStats {
	return CachedStats{c.counts.found.Load(), c.counts.missing.Load(), c.counts.uploaded.Load(), c.counts.dropped.Load()}
}

// keeps reports whether the bucket may have what is requested.
func (c *Cached) keeps(ctx context.Context, ref content.Ref, want content.Want) bool {
	return !want.HeldOnly && (ref.Kind == content.KindBlob || ref.Kind == content.KindManifest) &&
		content.CallerOf(ctx) == "" && c.Access(ref.Registry) != WithClientsLogin
}

// Open implements content.Source.
func (c *Cached) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if !c.keeps(ctx, ref, want) {
		return c.Next().Open(ctx, ref, want)
	}
	if ref.Tag != "" {
		return c.openTag(ctx, ref, want)
	}
	if content.DoubtsOf(ctx) > 0 { // the wrong bytes may be those in the bucket
		c.copies.Remove(copyOf(ref))
		return c.openAtRegistry(ctx, ref, want)
	}
	fromBucket := func(ctx context.Context) (content.Answer, error) {
		a, err := c.find(ctx, ref, want)
		if err == nil {
			c.counts.found.Add(1)
		}
		return a, err
	}
	fromRegistry := func(ctx context.Context) (content.Answer, error) { return c.openAtRegistry(ctx, ref, want) }
	switch a, err := fromBucket(ctx); {
	case err == nil:
		return a, nil
	case errors.Is(err, errSlow):
		return c.hedge(ctx, ref.Registry, fromRegistry, fromBucket)
	}
	return fromRegistry(ctx)
}

func (c *Cached) openAtRegistry(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	c.counts.missing.Add(1)
	a, err := c.Next().Open(ctx, ref, want)
	if err == nil {
		c.fetched.Add(ref, &record{needsLogin: c.needsLogin(ref, a.Audience)})
	}
	return a, err
}

// openTag asks the registry what the tag stands for, and the bucket for that. If the bucket does not know the tag, it asks the
// registry for both by one request.
func (c *Cached) openTag(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	switch _, _, err := c.lastTag(ctx, ref); {
	case errors.Is(err, errSlow) && !content.SpareOf(ctx):
		return c.hedge(ctx, ref.Registry,
			func(ctx context.Context) (content.Answer, error) { return c.openTagAtRegistry(ctx, ref, want) },
			func(ctx context.Context) (content.Answer, error) { return c.openLast(ctx, ref) })
	case err == nil:
		a, err := c.Resolve(ctx, ref, want)
		if err != nil || a.Body != nil {
			return a, err
		}
		if !a.Digest.IsZero() {
			found, err := c.Open(ctx, ref.At(a.Digest), content.Whole)
			found.AsOf, found.Stale, found.Audience = a.AsOf, a.Stale, weaker(a.Audience, found.Audience)
			return found, err
		}
	}
	return c.openTagAtRegistry(ctx, ref, want)
}

// openLast opens the manifest that the registry named last for a tag.
func (c *Cached) openLast(ctx context.Context, tag content.Ref) (content.Answer, error) {
	last, err := c.resolveLast(ctx, tag)
	if err != nil {
		return content.Answer{}, err
	}
	a, err := c.find(ctx, tag.At(last.Digest), content.Whole)
	a.AsOf = last.AsOf
	a.Stale = true
	a.Audience = weaker(last.Audience, a.Audience)
	return a, err
}

func (c *Cached) openTagAtRegistry(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := c.Next().Open(ctx, ref, want)
	if err == nil && !a.Digest.IsZero() {
		c.fetched.Add(ref.At(a.Digest), &record{needsLogin: c.needsLogin(ref, a.Audience)})
		c.keepTag(ref, a.Digest, a.Audience)
	}
	return a, err
}

// Resolve implements content.Source. It always asks the registry. While that cannot be asked, the bucket has the last answer.
func (c *Cached) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if !c.keeps(ctx, ref, want) {
		return c.Next().Resolve(ctx, ref, want)
	}
	resolve := func(ctx context.Context) (content.Answer, error) { return c.resolveAndKeep(ctx, ref, want) }
	if content.SpareOf(ctx) {
		return resolve(ctx)
	}
	return c.hedge(ctx, ref.Registry, resolve, func(ctx context.Context) (content.Answer, error) { return c.resolveLast(ctx, ref) })
}

// resolveAndKeep asks the registry, and records its response in the bucket.
func (c *Cached) resolveAndKeep(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := c.Next().Resolve(ctx, ref, want)
	switch {
	case ref.Tag != "" && err == nil:
		c.keepTag(ref, a.Digest, a.Audience)
	case ref.Tag != "" && errors.Is(err, content.ErrUnchanged):
		c.keepTag(ref, want.Known, a.Audience)
	case ref.Kind == content.KindBlob && err == nil && c.copies.Contains(copyOf(ref)) && !c.sizes.Contains(ref):
		c.enqueue(upload{ref: ref, needsLogin: c.needsLogin(ref, a.Audience)}) // another repository has the same blob
	}
	return a, err
}

// resolveLast returns what the registry said last.
func (c *Cached) resolveLast(ctx context.Context, ref content.Ref) (a content.Answer, err error) {
	var last tagRecord
	tagAudience := content.Mirrored
	if ref.Tag != "" {
		var needsLogin bool
		if last, needsLogin, err = c.lastTag(ctx, ref); err != nil {
			return a, err
		}
		if !c.Usable(ref, last.At) {
			return a, content.ErrNotFound
		}
		if needsLogin {
			tagAudience = content.Unproven
		}
		ref = ref.At(last.Digest)
	}
	if ref.Kind == content.KindBlob {
		r, err := c.sizeOf(ctx, ref)
		if err == nil {
			a.Audience, err = c.allowed(ctx, ref, r)
		}
		return content.Answer{Digest: ref.Digest, Size: r.size, Stale: true, Audience: a.Audience}, err
	}
	if a, err = c.find(ctx, ref, content.Whole); err == nil { // a tag without its manifest is useless
		err = a.Body.Close()
	}
	return content.Answer{Desc: a.Desc, AsOf: last.At, Stale: true, Audience: weaker(a.Audience, tagAudience)}, err
}

// OpenStored opens a blob that the bucket has. The registry is asked for a permission at most.
func (c *Cached) OpenStored(ctx context.Context, blob content.Ref, want content.Want) (content.Answer, error) {
	if !c.keeps(ctx, blob, want) {
		return content.Answer{}, content.ErrNotHeld
	}
	return c.find(ctx, blob, want)
}

// find opens content that the bucket has.
func (c *Cached) find(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if ref.Kind == content.KindManifest {
		return c.findManifest(ctx, ref)
	}
	r, err := c.sizeOf(ctx, ref)
	if err != nil {
		return content.Answer{}, err
	}
	audience, err := c.allowed(ctx, ref, r)
	switch {
	case err != nil:
		return content.Answer{}, err
	case r.size == 0:
		a := answer(content.Desc{Digest: ref.Digest}, nil)
		a.Audience = audience
		return a, nil
	}
	o, err := c.get(ctx, copyOf(ref), c.in.blobKey(ref.Digest), want.Off, want.N)
	if err != nil {
		c.sizes.Remove(ref)
		c.copies.Remove(copyOf(ref))
		return content.Answer{}, err
	}
	c.copies.Add(copyOf(ref), &record{})
	c.notePublic(ref, r, audience)
	return content.Answer{Digest: ref.Digest, Size: o.Size, Off: want.Off, Body: o.Body, Audience: audience}, nil
}

func (c *Cached) findManifest(ctx context.Context, ref content.Ref) (a content.Answer, err error) {
	found, err := c.getFirst(ctx, ref)
	if err != nil {
		return a, err
	}
	audience, err := c.allowed(ctx, ref, found.record)
	if err != nil {
		return a, err
	}
	if !ref.Digest.Names(found.data) {
		return a, content.Corrupt(ref, "the bucket returned %d bytes with a different digest", len(found.data))
	}
	c.notePublic(ref, found.record, audience)
	doc, err := manifest.Parse(content.KindManifest, found.data)
	doc.Digest = ref.Digest
	a = answer(doc.Desc, doc.Data)
	a.Audience = audience
	return a, err
}

// sizeOf returns the size of a blob that the registry has sent for this repository.
func (c *Cached) sizeOf(ctx context.Context, blob content.Ref) (r record, err error) {
	if known, ok := c.sizes.Get(blob); ok {
		return *known, nil
	}
	found, err := c.getFirst(ctx, blob)
	if err != nil {
		return r, err
	}
	r = found.record
	if r.size, err = strconv.ParseInt(string(found.data), 10, 64); err == nil {
		c.sizes.Add(blob, &r)
	}
	return r, err
}

// sentBefore returns when the registry has allowed an object, at the latest. That may have been for another login than this server's, so it
// is never recent.
func sentBefore(o Object) time.Time { return o.Since.Add(-recentlyAllowed) }

// allowed returns an error if a registry with a login does not allow content that it has sent before.
func (c *Cached) allowed(ctx context.Context, ref content.Ref, r record) (content.Audience, error) {
	q, age := content.InquiryOf(ctx), time.Since(r.at)
	switch {
	case q != nil && !r.needsLogin:
		return content.Mirrored, nil
	case c.Access(ref.Registry) == WithoutLogin, q == nil && age < recentlyAllowed:
		return content.Unasked, nil
	}
	confirm := func(ctx context.Context) (content.Answer, error) { return c.confirm(ctx, ref) }
	a, err := c.hedge(ctx, ref.Registry, confirm, func(context.Context) (content.Answer, error) {
		switch {
		case age >= allowedFor:
			return content.Answer{}, content.ErrNotHeld
		case q == nil:
			return content.Answer{}, nil
		case q.Prior == content.ProvenPublic:
			return content.Answer{Audience: content.Proven}, nil
		}
		return content.Answer{Audience: content.Unproven}, nil
	})
	return a.Audience, err
}

// confirm asks a registry whether it allows content.
func (c *Cached) confirm(ctx context.Context, ref content.Ref) (content.Answer, error) {
	a, err := c.Next().Resolve(ctx, ref, content.Whole)
	if a.Body != nil {
		err = errors.Join(err, a.Body.Close())
	}
	if r, ok := c.sizes.Get(ref); ok && err == nil {
		c.sizes.Add(ref, &record{at: time.Now(), size: r.size, needsLogin: r.needsLogin && !a.Audience.IsPublic()})
	}
	return content.Answer{Audience: a.Audience}, err
}

// getAll returns the content of a small object.
func (c *Cached) getAll(ctx context.Context, of content.Ref, key string) (data []byte, o Object, err error) {
	if o, err = c.get(ctx, of, key, 0, -1); err != nil {
		return nil, o, err
	}
	data, err = io.ReadAll(inflight.Reader(ctx, io.LimitReader(o.Body, maxRead), true))
	return data, o, errors.Join(err, o.Body.Close())
}

// get opens an object, unless the bucket is slow or did not have it a moment ago.
func (c *Cached) get(ctx context.Context, of content.Ref, key string, off, n int64) (Object, error) {
	if r, ok := c.missing.Get(of); ok && time.Since(r.at) < missingFor {
		return Object{}, content.ErrNotFound
	}
	limit := answerTime
	if isLastResort(ctx) {
		limit = defaultSilence
	}
	if c.pause() > 0 && (!isLastResort(ctx) || time.Now().UnixNano() < c.down.Load()) {
		return Object{}, errSlow
	}
	inner, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(errSlow) })
	o, err := c.Objects.Get(inner, key, off, n)
	if !timer.Stop() {
		if err == nil {
			_ = o.Body.Close() // It is canceled already.
		}
		err = errSlow
	}
	if err == nil {
		o.Body = &cachedBody{o.Body, c, ctx, inner, cancel, timer, limit}
		return o, nil
	}
	cancel(nil)
	if errors.Is(err, content.ErrNotFound) {
		c.missing.Add(of, &record{at: time.Now()})
	} else {
		c.failed(ctx, err)
	}
	return Object{}, err
}

// pause returns how long the bucket is not asked.
func (c *Cached) pause() time.Duration { return time.Until(time.Unix(0, c.paused.Load())) }

// failed stops requests to the bucket for a while, unless the client is the cause.
func (c *Cached) failed(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	c.paused.Store(time.Now().Add(slowPause).UnixNano())
	if isLastResort(ctx) || !errors.Is(err, errSlow) {
		c.down.Store(time.Now().Add(downPause).UnixNano())
	}
}

// cachedBody has the rest of a blob come from the registry if the bucket fails.
type cachedBody struct {
	io.ReadCloser
	c      *Cached
	ctx    context.Context // of the request
	inner  context.Context // of the request to the bucket
	cancel context.CancelCauseFunc
	timer  *time.Timer // cancels that if the bucket stops
	limit  time.Duration
}

func (b *cachedBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.limit)
	n, err := b.ReadCloser.Read(p)
	b.timer.Stop()
	if err != nil && err != io.EOF {
		err = cmp.Or(context.Cause(b.inner), err)
		b.c.failed(b.ctx, err)
		err = fmt.Errorf("the bucket: %w: %w", err, content.ErrUnavailable)
	}
	return n, err
}

func (b *cachedBody) Close() error {
	err := b.ReadCloser.Close()
	b.cancel(nil)
	return err
}
