package bundle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// findAvailable is find that does without the signatures and other attachments that cannot be read, because they are recalled, or their
// registry is down or has a rate limit.
func (r Request) findAvailable(ctx context.Context, w Wanted, lost map[content.Digest]error) *found {
	src := &withoutFailed{Source: r.Source, image: w.Name, failed: map[content.Digest]bool{}}
	r.Source = src
	for {
		src.isWorthRetrying = false
		f := r.find(ctx, w, lost)
		if f.err == nil || !src.isWorthRetrying {
			f.unattached = src.first
			return f
		}
	}
}

// withoutFailed hides the attachments of one image that have failed. Only requests for blobs may be concurrent.
type withoutFailed struct {
	content.Source
	image           content.Ref
	failed          map[content.Digest]bool // has the manifests of all attachments so far
	first           error
	isWorthRetrying bool // another manifest has failed
}

// isLookup reports whether a request asks which attachments exist.
func (s *withoutFailed) isLookup(ref content.Ref) bool {
	_, isAttachedTag := content.AttachedTo(ref.Tag)
	return ref.Kind == content.KindReferrers || isAttachedTag && ref != s.image
}

// absent returns the error for a lookup that has failed.
func (s *withoutFailed) absent(err error) error {
	if errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrUnsupported) || errors.Is(err, content.ErrOffline) {
		return err
	}
	s.first = cmp.Or(s.first, err)
	return content.ErrNotFound
}

// hides records the manifest of an attachment, and reports whether it has failed before.
func (s *withoutFailed) hides(d content.Digest) bool {
	hasFailed := s.failed[d]
	s.failed[d] = hasFailed
	return hasFailed
}

func (s *withoutFailed) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := s.Source.Resolve(ctx, ref, want)
	switch {
	case !s.isLookup(ref):
	case err != nil:
		err = s.absent(err)
	case s.hides(a.Digest):
		err = content.ErrNotFound
	}
	return a, err
}

func (s *withoutFailed) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if ref.Kind == content.KindReferrers {
		return s.referrers(ctx, ref)
	}
	a, err := s.Source.Open(ctx, ref, want)
	if hasFailed, isAttached := s.failed[ref.Digest]; err != nil && isAttached && !hasFailed {
		s.failed[ref.Digest] = true
		s.first = cmp.Or(s.first, err)
		s.isWorthRetrying = true
	}
	return a, err
}

func (s *withoutFailed) referrers(ctx context.Context, ref content.Ref) (content.Answer, error) {
	a, body, err := content.ReadAll(ctx, s.Source, ref, content.MaxList)
	if err != nil {
		return a, s.absent(err)
	}
	index, err := content.ReadManifest(body)
	if err != nil {
		return a, err
	}
	list := content.NewReferrerList()
	for _, d := range index.Manifests {
		if !s.hides(d.Digest) {
			list.Add(d)
		}
	}
	body, err = json.Marshal(list)
	a.Desc = content.Desc{MediaType: a.MediaType, Digest: content.Sum(body), Size: int64(len(body))}
	a.Body = io.NopCloser(bytes.NewReader(body))
	return a, err
}
