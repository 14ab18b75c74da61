package upstream

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// blobAnswer reads from r's header which range it is, the blob's size, and how many bytes follow (-1: unknown).
func blobAnswer(r *response, want content.Want) (a content.Answer, length int64, err error) {
	if r.StatusCode != http.StatusPartialContent {
		return content.Answer{Desc: content.Desc{Size: r.ContentLength}}, r.ContentLength, nil
	}
	first, last, total, ok := contentRange(r.Header.Get("Content-Range"))
	length = last - first + 1
	switch {
	case !ok || first < 0:
		said := r.clean(r.Header.Get("Content-Range"))
		return a, 0, broken("%s responded with a range but did not say which (Content-Range %q)", r.host, said)
	case first != want.Off || want.N >= 0 && length > max(want.N, 1):
		return a, 0, broken("%s responded with a different range than requested", r.host)
	case r.ContentLength >= 0 && r.ContentLength != length:
		return a, 0, broken("%s announces %d bytes for a range of %d", r.host, r.ContentLength, length)
	}
	return content.Answer{Desc: content.Desc{Size: total}, Off: first}, length, nil
}

// statBlob asks e whether it has a blob, and its size. Caches answer 404 to a HEAD for content that they could fetch,
// and some servers do not support HEAD. Then a GET for a single byte decides.
func (c *registryClient) statBlob(ctx context.Context, e *endpoint, ref content.Ref) (content.Answer, error) {
	ctx, cancel := c.withDocumentTimeout(ctx, e)
	defer cancel()
	q := query{method: http.MethodHead, repo: ref.Repo, tail: "blobs/" + ref.Digest.String()}
	r, err := c.ask(ctx, e, q)
	if err == nil {
		size := r.ContentLength
		r.drop()
		if e.isDoubtful(r) {
			return content.Answer{Desc: content.Desc{Digest: ref.Digest, Size: -1}}, nil // it may be the size of other bytes
		}
		if size > 0 || size == 0 && ref.Digest.Names(nil) {
			return content.Answer{Desc: content.Desc{Digest: ref.Digest, Size: size}}, nil
		}
	} else if !doubtful(err) || e.push && errors.Is(err, content.ErrNotFound) {
		return content.Answer{}, err // who pushes asks what the registry has, not what it can fetch
	}
	return c.probeBlob(ctx, e, ref, q)
}

// probeBlob gets a blob's size by requesting its first byte.
func (c *registryClient) probeBlob(ctx context.Context, e *endpoint, ref content.Ref, q query) (content.Answer, error) {
	first := content.Want{N: 1}
	q.method = http.MethodGet
	q.ask(first)
	r, err := c.send(ctx, e, q)
	if err != nil {
		return content.Answer{}, err
	}
	defer r.drop()
	if r.StatusCode == http.StatusRequestedRangeNotSatisfiable && endsBefore(r.Header, 0) {
		return content.Answer{Desc: content.Desc{Digest: ref.Digest}}, nil // there, and empty
	}
	if err := c.checkResponse(q, r); err != nil {
		return content.Answer{}, err
	}
	a, _, err := blobAnswer(r, first)
	a.Off, a.Digest = 0, ref.Digest
	return a, err
}

// blobRanges requests ranges of one blob from one endpoint. Many registries redirect to a storage server. Further ranges
// are then requested there, until it no longer accepts the signed address. So the registry is asked once for a blob,
// however many ranges there are.
type blobRanges struct {
	client  *registryClient
	e       *endpoint
	ref     content.Ref
	storage atomic.Pointer[url.URL] // where the registry has redirected to; nil: the registry is asked
	retried any                     // the first request's value for retriedKey, so that further ranges may be retried anonymously too
}

// Connections is a method of content.Ranges.
func (b *blobRanges) Connections() int { return b.client.conf.Connections }

// Open requests a further range.
func (b *blobRanges) Open(ctx context.Context, want content.Want, optional bool) (content.Answer, error) {
	ctx, slot := b.client.withSlot(ctx)
	take := func() error { return slot.acquire(ctx, false) }
	if optional {
		take = func() error { return b.acquireOptional(slot) }
	}
	if err := take(); err != nil {
		return content.Answer{}, err
	}
	a, err := b.client.attempt(ctx, b.e, b.ref, false, func(ctx context.Context, _ *endpoint) (content.Answer, error) { return b.ask(ctx, want) })
	if err != nil {
		slot.release()
	}
	return a, err
}

// ask requests a range. The caller holds a download slot, which closing the body releases.
func (b *blobRanges) ask(ctx context.Context, want content.Want) (content.Answer, error) {
	q := b.query()
	q.ask(want)
	r, err := b.request(ctx, q)
	if err != nil {
		return content.Answer{}, err
	}
	a, length, err := blobAnswer(r, want)
	if err != nil {
		r.drop()
		return content.Answer{}, err
	}
	a.Digest, a.Body = b.ref.Digest, b.body(r, length)
	if r.Header.Get("Accept-Ranges") != "none" {
		a.More = b
	}
	return a, nil
}

// body returns the body of r, of which length bytes were announced.
func (b *blobRanges) body(r *response, length int64) *body {
	return b.client.blobBody(r, length, slotOf(r.ctx).release)
}

func (b *blobRanges) query() query {
	return query{method: http.MethodGet, repo: b.ref.Repo, tail: "blobs/" + b.ref.Digest.String(), blob: true}
}

// request returns the answer to q, with the download's slot held.
func (b *blobRanges) request(ctx context.Context, q query) (*response, error) {
	ctx = context.WithValue(ctx, retriedKey{}, b.retried)
	r, err := b.send(ctx, q)
	if err == nil && b.e.isDoubtful(r) {
		r.drop()
		if err := b.checkLabel(ctx); err != nil {
			return nil, err
		}
		r, err = b.send(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	if err := slotOf(ctx).acquire(ctx, false); err != nil {
		r.drop()
		return nil, err
	}
	return r, nil
}

// send sends q to the storage server, or else to the registry.
func (b *blobRanges) send(ctx context.Context, q query) (*response, error) {
	if u := b.storage.Load(); u != nil {
		r, err := b.client.roundTrip(ctx, b.e, q, u, "", nil)
		switch {
		case err == nil && b.client.checkResponse(q, r) == nil:
			return r, nil
		case err == nil:
			r.drop()
		case ctx.Err() != nil, faultOf(err).slow:
			return nil, err
		}
		b.storage.CompareAndSwap(u, nil)
	}
	r, err := b.client.ask(ctx, b.e, q)
	if err == nil && r.foreign {
		b.storage.Store(r.Request.URL)
	}
	return r, err
}

// acquireOptional takes a download slot if half of them stay free for other downloads, and the bandwidth is not used up. If
// the range would be requested from the registry itself, half of its rate limit must be free too.
func (b *blobRanges) acquireOptional(s *slot) error {
	c := b.client
	busy := slices.ContainsFunc(c.lines, (*bandwidthLimiter).isBusy)
	hasRoom := !busy && 2*(len(c.slots)+1) <= cap(c.slots)
	if hasRoom && (b.storage.Load() != nil || b.e.gate.hasSpareRate()) && s.tryAcquire() {
		return nil
	}
	return refused(content.ErrLimited, "the limits of %s leave no room for another connection", c.name)
}
