package resolver

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Explanation says what a client gets that pulls an image.
type Explanation struct {
	Newest  Digest    // of the tag, as its registry says now; or what was asked for
	Rule    string    // "": none
	Served  Digest    // zero: nothing
	Refused error     // why
	From    time.Time // when clients get the newest one without an order; zero: they do, or never will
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
	} else {
		x.Refused = err
	}
	rule := r.admitRule(ref)
	if rule == nil {
		return x, nil
	}
	x.Rule = rule.Name
	switch {
	case x.Served == x.Newest || rule.Age == 0:
	case ref.Tag == "":
		_, x.From = r.judgeNew(ref, rule)
	default:
		x.From = r.choose(ctx, req, rule, newest).From
	}
	return x, nil
}
