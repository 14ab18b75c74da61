package fetch

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Content that was fetched on behalf of a client, just before that client read it, has saved no traffic. Its first read counts as a miss.

// MarkPrefetched records that content is fetched for a client that has not requested it yet.
func (f *Fetcher) MarkPrefetched(d Digest) { f.prefetched.Add(d, struct{}{}) }

// MarkManifestPrefetched is MarkPrefetched if a client's request has just fetched a manifest from the upstream without reading it.
func (f *Fetcher) MarkManifestPrefetched(ctx context.Context, r store.Result) {
	if r.From == store.FromUpstream && r.Doc != nil && content.RequesterOf(ctx).Who != "" {
		f.MarkPrefetched(r.Digest)
	}
}

// TakePrefetched removes the mark, and reports whether there was one.
func (f *Fetcher) TakePrefetched(d Digest) bool {
	return f.prefetched.Contains(d) && f.prefetched.Remove(d) // Contains takes only the read lock, which is enough for most hits
}
