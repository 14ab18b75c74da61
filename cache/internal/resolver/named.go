package resolver

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/internal/tags"
)

// This file decides which digest a tag has before rules, recalls and fallbacks apply. Package tags keeps and revalidates its record.

// named returns the digest that a push or a rollback has given a tag, or else what its registry or its owner says.
func (r *Resolver) named(ctx context.Context, req Request) (store.Result, error) {
	if req.Caller == "" {
		if tag, ok := r.pins.Tag(req.Ref); ok {
			return store.Result{Desc: tag.Desc, From: store.FromDisk, AsOf: tag.AsOf, Reason: tags.SetHere}, nil
		}
	}
	a, err := r.tags.Latest(ctx, req)
	r.tags.Vanished.RecordDenial(req, err)
	return a, r.tags.Vanished.MentionCopy(req, err)
}

// LastNamed is named without a request, however old the record is; zero: there is none.
func (r *Resolver) LastNamed(tag Ref) Digest {
	if set, ok := r.pins.Tag(tag); ok {
		return set.Digest
	}
	return r.records.Known(Request{Ref: tag}).Digest
}
