package tags

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// preview takes the place of a revalidation in a dry run. It reaches the same decision through settle, but records nothing.
func (t *Tags) preview(ctx context.Context, req Request, known store.Result, state freshness) (store.Result, error) {
	got := known
	var failure error
	switch {
	case state == staleWhileRevalidate:
		return t.stale(req.Ref, known, store.ServedAged), nil
	case policy.IsSimulated(req):
		failure = t.assumedFailure(req)
	case state == staleIfError && t.fetcher.InBackoff(req):
		failure = content.ErrUnavailable
	default:
		got, failure = t.probe(ctx, req, known, state == staleIfError)
	}
	if failure == nil && !got.Exists() {
		return store.Result{}, fmt.Errorf("%s: %w", req.Ref, content.ErrNotHeld)
	}
	if failure == nil {
		return got, nil
	}
	reason, err := t.settle(req, known, state != unusable, failure)
	if err != nil {
		return store.Result{}, err
	}
	known.Reason = reason
	return t.stale(req.Ref, known, store.Unconfirmed), nil
}

// assumedFailure returns the error that a dry run assumes in place of an upstream request, or nil if it assumes that nothing has changed.
func (t *Tags) assumedFailure(req Request) error {
	registry := req.Ref.Registry
	if req.DryRun == content.InOutage || t.permissions.Refusals.IsDown(registry) {
		return fmt.Errorf("%s cannot be served while %s is %w", req.Ref, registry, content.ErrUnavailable)
	}
	return t.permissions.Refusals.Last(req.Ref)
}

// probe asks the source for a tag and leaves its record alone.
func (t *Tags) probe(ctx context.Context, req Request, known store.Result, mayBeStale bool) (store.Result, error) {
	var timeout time.Duration
	if mayBeStale {
		timeout = fetch.BriefWait
	}
	req.Spare = mayBeStale
	got, err := t.previews.Do(ctx, t.fetcher.Mergeable(req), timeout, func(ctx context.Context, req Request) (store.Result, error) {
		return t.query(ctx, req, known)
	})
	costsPull := got.Aged == store.Changed && errors.Is(err, content.ErrNotHeld)
	if costsPull && !t.heldBack.Contains(req.Ref) { // a real client would spend it
		return got, nil
	}
	return got, err
}
