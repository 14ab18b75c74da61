package resolver

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Explanation says what a client gets that pulls an image.
type Explanation struct {
	Newest Digest    // of the tag, as its registry says now; or what was asked for
	Rule   string    // "": none
	Served Digest    // zero: nothing
	From   time.Time // when clients get the newest one without an order; zero: they do, or never will
}

// Explain finds out what a client gets that pulls an image, as a dry run if ctx says so. The error says that its registry has no such
// image, or cannot be asked. stat answers a client's HEAD request.
func (r *Resolver) Explain(ctx context.Context, ref Ref, stat func(context.Context, Ref) (store.Found, error)) (x Explanation, err error) {
	req := Request{Ref: ref, Asking: true, Reads: true, DryRun: content.RequestOf(ctx, ref).DryRun}
	newest := store.DigestOnly(ref.Digest)
	if ref.Tag != "" {
		if newest, err = r.named(ctx, req); err != nil {
			return x, err
		}
	}
	if req.DryRun != 0 { // it has not recorded that response
		ctx = content.WithAsking(ctx)
	}
	x.Newest = newest.Digest
	if served, err := stat(ctx, ref); err == nil {
		x.Served = served.Digest
	}
	rule := r.admission.RuleOf(ref)
	if rule == nil {
		return x, nil
	}
	x.Rule = rule.Name
	if x.Served != x.Newest && rule.Age > 0 {
		x.From = r.admission.ReleaseTime(ctx, req, rule, newest)
	}
	return x, nil
}

// CheckAdmission returns an error if an image must not be admitted now: it is unsigned, or one of its tags works and would then resolve to
// an image that can be neither served from the cache nor fetched.
func (r *Resolver) CheckAdmission(ctx context.Context, image Ref) error {
	req := Request{Ref: image, Asking: true, DryRun: content.Probing}
	if err := r.admission.CheckSignature(ctx, Request{Ref: image, DryRun: content.Probing}); errors.Is(err, content.ErrUnsigned) {
		return err
	}
	for _, tag := range r.admission.TagsOf(image) {
		current, err := r.Preview(ctx, req.About(tag))
		if err != nil || current.Digest == image.Digest {
			continue
		}
		current.Digest = image.Digest
		if err := r.inUse.CheckRest(ctx, req.About(tag), current.Found); err != nil {
			return err
		}
	}
	return nil
}
