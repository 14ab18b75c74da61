package visibility

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A verdict from a minute ago says nothing about an image that was pushed after its repository turned private. So what the credentials fetch
// from a public repository enters the cache only after a check, whether a client, warm, pin or a prefetch has asked for it. The proxy then
// consults the verdict again before it responds.

// pullTime is how long the check for a tag or a manifest also covers requests by digest, so that a pull needs one check and not one per layer.
const pullTime = 10 * time.Second

// checkedSource checks the repositories of mixed upstreams while it fetches from them.
type checkedSource struct {
	content.Source
	*service
}

func (c checkedSource) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return c.fetch(ctx, ref, want, c.Source.Resolve)
}

func (c checkedSource) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return c.fetch(ctx, ref, want, c.Source.Open)
}

type sourceCall func(context.Context, content.Ref, content.Want) (content.Answer, error)

func (s *service) fetch(ctx context.Context, ref content.Ref, want content.Want, call sourceCall) (content.Answer, error) {
	req := content.RequestOf(ctx, ref)
	if !s.Live().Guard.IsMixed(ref.Registry) || s.needsNoCheck(ref) || req.Anonymous {
		return call(ctx, ref, want)
	}
	if req.Optional && !ref.Mutable() { // it only renews the permission for stored content
		return call(ctx, ref, want)
	}
	began := time.Now()
	// Unlike the revalidation that may have found the content, its check cannot be deferred, nor count against a client's share.
	req.Optional = false
	checking := asChecker(req.Context(ctx))
	_, isSignature := content.AttachedTo(ref.Tag) // most of these are missing
	if isNew := want.Known.IsZero() && !isSignature; isNew {
		s.Prepare(checking, ref)
	}
	a, err := call(ctx, ref, want)
	isUnchanged := errors.Is(err, content.ErrUnchanged) || err == nil && ref.Mutable() && a.Digest == want.Known && !a.Digest.IsZero()
	switch isPublic, isKnown := s.IsPublic(ref); {
	case err != nil && !isUnchanged:
	case !isKnown: // Nothing is served anonymously without a verdict, but it should be there before an outage.
		if !s.backlog.has(ref) {
			s.backlog.add(ref)
			s.checks.Start(content.WithUrgency(checking, content.Revalidation), nameOf(ref), s.checker(ref))
		}
	case isPublic && !isUnchanged:
		if !s.isCovered(ref, a.Digest, began) {
			_, _, _ = s.checks.Do(checking, ref.String(), longestWait, s.checker(ref)) // the verdict stands unless this changes it
		}
		if last, _ := s.attempts.Get(nameOf(ref)); last.err != nil {
			s.backlog.add(ref)
		}
	}
	return a, err
}

func asChecker(ctx context.Context) context.Context {
	return content.WithRequester(ctx, &content.Requester{Agent: "visibility"})
}

// Prepare implements feature.Visibility.
func (s *service) Prepare(ctx context.Context, ref content.Ref) {
	if isPublic, _ := s.IsPublic(ref); isPublic && !s.needsNoCheck(ref) && !s.wasJustChecked(ref) {
		s.checks.Start(asChecker(ctx), ref.String(), s.checker(ref))
	}
}

// wasJustChecked reports whether a check beside the fetch of ref would probably be redundant.
func (s *service) wasJustChecked(ref content.Ref) bool {
	last, _ := s.attempts.Get(nameOf(ref))
	return time.Since(last.began) < pullTime && (!ref.Mutable() || last.ref == ref)
}

// isCovered reports whether the last check also applies to a response that was requested at some time. A failed check does too, because
// repeating it would only delay the pull.
func (s *service) isCovered(ref content.Ref, digest content.Digest, requested time.Time) bool {
	last, _ := s.attempts.Get(nameOf(ref))
	isRecent := time.Since(last.began) < pullTime
	switch {
	case !ref.Mutable() && isRecent:
		return true
	case !last.digest.IsZero() && ref.Tag != "":
		return last.digest == digest && (isRecent || !last.began.Before(requested))
	}
	return last.ref == ref && !last.began.Before(requested)
}
