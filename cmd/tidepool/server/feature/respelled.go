package feature

import (
	"context"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// respelled is the source for another spelling of a registry's name, such as ghcr.io:443. It only revalidates what earlier releases have
// stored under that name. A download would start a second history of the repository, and so evade its quarantine.
//
// It never uses the registry's credentials, because rules that guard them may name only the usual spelling.
type respelled struct {
	source    content.Source
	registry  string
	isPrivate bool
}

// Resolve confirms a digest, or that a tag still has its known digest.
func (s respelled) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	ctx, preferred := s.redirect(ctx, ref)
	a, err := s.source.Resolve(ctx, preferred, want)
	if err != nil || isList(ref) {
		return a, err
	}
	if a.Body != nil { // the registry needed a GET request
		_ = a.Body.Close()
		a.Body = nil
	}
	if ref.Tag != "" && a.Digest != want.Known {
		return content.Answer{}, s.errNotStored(ref)
	}
	return a, nil
}

// Open returns only lists. For other content it still queries the registry, because in an outage another member's copy is served.
func (s respelled) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if isList(ref) {
		ctx, preferred := s.redirect(ctx, ref)
		return s.source.Open(ctx, preferred, want)
	}
	if _, err := s.Resolve(ctx, ref, content.Whole); err != nil {
		return content.Answer{}, err
	}
	return content.Answer{}, s.errNotStored(ref)
}

// redirect returns the context and the reference for a request to the preferred spelling.
func (s respelled) redirect(ctx context.Context, ref content.Ref) (context.Context, content.Ref) {
	ref.Registry = s.registry
	if !s.isPrivate {
		return ctx, ref
	}
	req := content.RequestOf(ctx, ref)
	req.Anonymous = true
	return req.Context(ctx), ref
}

// errNotStored is no ErrNotFound, which would count as evidence that the registry has deleted the content.
func (s respelled) errNotStored(ref content.Ref) error {
	return fmt.Errorf("%s: new content is downloaded only as %s/%s: %w", ref, s.registry, ref.Repo, content.ErrNotHeld)
}

func isList(ref content.Ref) bool {
	return ref.Kind == content.KindTags || ref.Kind == content.KindReferrers
}
