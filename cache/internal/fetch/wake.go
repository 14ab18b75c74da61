package fetch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Pull-through caches such as Quay's, zot's and ECR's have a layer only after a request for its manifest. A direct pull always makes that
// request, but tidepool serves a cached manifest without it.

// wakeEvery limits how often one manifest is requested for that reason.
const wakeEvery = time.Minute

// blobSource is the source of downloads.
type blobSource struct{ *Fetcher }

// Open tries again after a 404, once the registry has been asked for a cached manifest that lists the blob.
func (s blobSource) Open(ctx context.Context, req Request, want content.Want) (content.Answer, error) {
	began := time.Now()
	a, err := s.Fetcher.Open(ctx, req, want)
	if errors.Is(err, content.ErrNotFound) && s.wake(ctx, req, began) {
		return s.Fetcher.Open(ctx, req, want)
	}
	return a, err
}

// wake reports whether the registry has responded for such a manifest since a time. The layers of one pull share the request.
func (f *Fetcher) wake(ctx context.Context, blob Request, since time.Time) bool {
	if f.policy.HostedOrInBucket(blob.Ref.Registry) || f.policy.Offline(blob.Ref.Registry) || blob.HeldOnly {
		return false
	}
	imageOf := func(d Digest) Request { return blob.About(blob.Ref.Repository().At(d)) }
	parents := f.store.Catalog.ParentsOf(blob.Ref.Digest)
	i := slices.IndexFunc(parents, func(d Digest) bool { return f.permissions.Access.IsConfirmed(imageOf(d)) && f.store.Holds(d) })
	if i < 0 {
		return false
	}
	image := imageOf(parents[i])
	last, _, err := f.wakes.Do(ctx, image.Key(), 0, func(ctx context.Context) (wakeUp, error) {
		last, _ := f.woken.Peek(image.Key())
		if time.Since(last.at) < wakeEvery {
			return last, nil
		}
		head := Request{Ref: image.Ref, Caller: image.Caller, Login: image.Login, Client: image.Client, Hops: image.Hops}
		head.LiveDirect = func() bool { return true } // another member would respond from its copy

		a, err := f.source.Resolve(head.Context(ctx), image.Ref, content.Whole) // unlike Resolve, this records nothing
		if a.Body != nil {
			_ = a.Body.Close()
		}
		last = wakeUp{time.Now(), err == nil}
		f.woken.Add(image.Key(), last)
		return last, nil
	})
	return err == nil && last.hasSucceeded && !last.at.Before(since)
}

// wakeUp is the outcome of a request for a manifest.
type wakeUp struct {
	at           time.Time
	hasSucceeded bool
}
