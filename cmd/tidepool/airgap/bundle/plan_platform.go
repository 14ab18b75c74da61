package bundle

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
)

// checkOnlyPlatform returns a warning if an image without an index does not run on a requested platform. Only its config can tell.
func (r Request) checkOnlyPlatform(ctx context.Context, name content.Ref, f *found) string {
	top := slices.IndexFunc(f.Manifests, func(m warm.Manifest) bool { return m.Digest == f.Image.Digest })
	if len(f.platforms) == 0 || top < 0 {
		return ""
	}
	manifest, err := content.ReadManifest(f.Manifests[top].Body)
	if err != nil || manifest.Config.Digest.IsZero() {
		return ""
	}
	var own content.Platform
	_, config, err := content.ReadAll(ctx, r.Source, name.Blob(manifest.Config.Digest), content.MaxList)
	if err != nil || json.Unmarshal(config, &own) != nil || own.Architecture == "" {
		return "" // an artifact has no platform, and a missing config is reported with the other blobs
	}
	for _, p := range f.platforms {
		if len(p.Select([]content.Descriptor{{Platform: &own}})) == 0 {
			return fmt.Sprintf("is exported, but it is only for %s, not for %s", own, p)
		}
	}
	return ""
}
