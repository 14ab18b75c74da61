package buckets

import (
	"cmp"
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// unlessDenied is the source of cached content. The bucket still has the images of a repository that its registry has denied since, and a
// server with a new disk must not get them from there, except for a pin.
type unlessDenied struct {
	*service
	registries content.Source
}

func (s unlessDenied) sourceOf(ctx context.Context, ref content.Ref) content.Source {
	if content.KeepOf(ctx) {
		return s.cached
	}
	if refusal, _ := s.Store.RefusalList().Get(ref.Repository().String()); refusal.Kind == "denied" {
		return s.registries
	}
	return s.cached
}

func (s unlessDenied) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return s.sourceOf(ctx, ref).Resolve(ctx, ref, want)
}

func (s unlessDenied) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return s.sourceOf(ctx, ref).Open(ctx, ref, want)
}

// withFallbacks is the source of pushed images. If a tag's image is recalled, the cache serves the most recent earlier one that it has
// stored, so this source gives it the one that the bucket has.
type withFallbacks struct{ *service }

func (s withFallbacks) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := s.Bucket.Resolve(ctx, ref, want)
	s.fetchFallback(ref, cmp.Or(a.Digest, want.Known))
	return a, err
}

func (s withFallbacks) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := s.Bucket.Open(ctx, ref, want)
	s.fetchFallback(ref, cmp.Or(a.Digest, want.Known))
	return a, err
}

const fallbackTimeout = 5 * time.Second

// fetchFallback ignores errors: the pull is then denied, and the tag is read again within a minute.
func (s withFallbacks) fetchFallback(tag content.Ref, current content.Digest) {
	if tag.Tag == "" || s.Store.Recalled(tag.At(current)) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(s.Ends, fallbackTimeout) // these requests are not the client's
	defer cancel()
	history, _ := s.Bucket.History(ctx, tag)
	var versions []cache.TagVersion
	for _, v := range history[min(1, len(history)):] {
		versions = append(versions, cache.TagVersion(v))
		if s.Store.Recalled(tag.At(v.Digest)) != nil {
			continue
		}
		if b, err := s.Store.Open(content.WithKeep(ctx, content.ForPush), tag.At(v.Digest), content.Whole); err == nil {
			_ = b.Close()
			s.Store.AddHistory(tag, versions)
			return
		}
	}
}
