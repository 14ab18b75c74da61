package tags

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Update bots poll a tag's digest and never read the manifest. When the tag moves, they are told the new digest without a pull being
// spent on it. All other clients keep the stored image until one of them wants the new one.

// IsPoll reports whether a request wants only a tag's digest, so that a new manifest need not be fetched for it.
func (t *Tags) IsPoll(ctx context.Context, req Request) bool {
	wantsDigestOnly := !req.Reads && req.Ref.Tag != "" && content.RequesterOf(ctx).Purpose == content.ToPoll
	return wantsDigestOnly && !t.policy.InBucket(req.Ref.Registry) && !t.policy.Prefetches()
}

// isAheadOfRecord reports whether a poller's result must stay out of the tag's record, which moves only together with the content.
// Another member may have reported the new digest without moving its own record.
func (t *Tags) isAheadOfRecord(req Request, got store.Result) bool {
	record := t.records.Known(req)
	lacksContent := got.Doc == nil && got.Digest != record.Digest && !t.store.Holds(got.Digest)
	hasStoredImage := record.Exists() && t.store.Disk.Holds(record.Digest)
	return lacksContent && (got.Via != "" || hasStoredImage)
}

// knownToPollers returns what pollers were last told about a tag if that is newer than known, so that they never see it move back.
func (t *Tags) knownToPollers(req Request, known store.Result, state freshness) (store.Result, freshness) {
	told, ok := t.polled.Get(req.Key())
	if !ok || told.AsOf.Before(known.AsOf) {
		return known, state
	}
	told.From = store.FromMemory
	told.Aged = store.NotAged
	told.OnlyForRequester = false
	return told, t.freshnessOf(req, told.AsOf)
}
