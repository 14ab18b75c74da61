package visibility

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

var errNotAsked = errors.New("it has not been asked yet")

// Explain implements feature.Visibility. It takes the steps of an anonymous client's pull, as far as the mode of the dry run allows requests.
func (s *service) Explain(ctx context.Context, ref content.Ref, mode content.DryRun) string {
	l := s.Live()
	isMixed, mayAsk := l.Guard.IsMixed(ref.Registry), mode == content.Probing
	if !isMixed && !s.MayHaveSecrets(ref) {
		return ""
	}
	var err error
	if isMixed && mayAsk {
		err = s.AwaitVerdict(ctx, ref, briefWait)
	} else if isMixed && !s.isPublic(ref) && !s.IsPrivate(ref) {
		err = errNotAsked
	}
	origin, proofErr := s.originInDryRun(ctx, ref, mode)
	switch {
	case origin == content.PushedOrigin && s.HidesPushes(ref.Registry):
		return "Only users get it, because it was pushed or imported"
	case !isMixed:
		return ""
	case err != nil:
		return fmt.Sprintf("Only users get it until %s says whether it is public: %v", ref.Registry, err)
	case !s.isPublic(ref):
		return "Only users get it, because " + ref.Registry + " denies it to anonymous clients"
	case origin != content.UnprovenOrigin:
		return "It needs no login, because its repository is public at " + ref.Registry
	}
	sentence := fmt.Sprintf("Only users get it until %s has served it to an anonymous request: %v", ref.Registry, proofErr)
	if earlier, _ := s.LastPublic(ref); !earlier.IsZero() && !content.IsAbsent(proofErr) {
		sentence += ". Anonymous clients get " + earlier.String()
	}
	return sentence
}

// originInDryRun returns the origin of an image, and why it could not be proven to be public.
func (s *service) originInDryRun(ctx context.Context, ref content.Ref, mode content.DryRun) (content.Origin, error) {
	if !s.MayHaveSecrets(ref) {
		return content.PublicOrigin, nil
	}
	found, err := s.Store.Stat(content.WithDryRun(ctx, mode, ""), ref)
	if err != nil {
		found = cache.Found{Desc: content.Desc{Digest: ref.Digest}}
	}
	origin := s.OriginOf(ref, found)
	if origin == content.PublicOrigin || mode != content.Probing || err != nil || !s.isPublic(ref) {
		return origin, errNotAsked
	}
	if err := s.Prove(ctx, ref, found, briefWait); err != nil {
		return origin, err
	}
	return content.PublicOrigin, nil
}
