package fetch

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
)

// ConfirmSharedLayers asks the registry, in the background, whether the stored layers of a caller's image are in its repository. A node
// does not request a base layer that it got with another image, but a new node will, perhaps during an outage. Callers' credentials are not
// kept, so this is the only chance to ask. The manifest itself proves nothing, because it can list any digest.
func (f *Fetcher) ConfirmSharedLayers(ctx context.Context, req Request, image Digest) {
	isFromClient := req.Caller != "" && req.Caller != permission.Member && req.Urgency() == content.Interactive
	if !isFromClient || !f.policy.SavesGrants(req.Ref.Registry) {
		return
	}
	doc := f.store.PeekDocument(content.KindManifest, image)
	if doc == nil {
		return
	}
	for _, child := range doc.Children {
		layer := req.About(req.Ref.Blob(child.Digest))
		isStored := child.Layer && !child.Elsewhere && f.store.Disk.Holds(child.Digest)
		if isStored && !f.permissions.Access.IsConfirmed(layer) && !f.InBackoff(layer) {
			f.authorizeInBackground(ctx, layer)
		}
	}
}

// authorizeInBackground makes the request that a pull of a stored layer would need. If that pull follows, the two share it.
func (f *Fetcher) authorizeInBackground(ctx context.Context, layer Request) {
	f.backoff.Begin(layer.Key(), MaxBackoff)
	f.lateConfirms.Start(ctx, mergeKeyOf(layer), func(ctx context.Context) (struct{}, error) {
		b, err := f.FromStore(ctx, layer)
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, b.Close()
	})
}
