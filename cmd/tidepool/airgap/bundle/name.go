package bundle

import (
	"fmt"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// parseName parses a complete name: REGISTRY/REPOSITORY:TAG or REGISTRY/REPOSITORY@DIGEST.
func parseName(name string) (ref content.Ref, err error) {
	ref.Kind = content.KindManifest
	rest, digest, byDigest := strings.Cut(name, "@")
	if byDigest {
		if ref.Digest, err = content.ParseDigest(digest); err != nil {
			return ref, fmt.Errorf("%.200q: %w", name, err)
		}
	}
	ref.Registry, ref.Repo, _ = strings.Cut(rest, "/")
	if !byDigest {
		ref.Repo, ref.Tag, _ = strings.CutLast(ref.Repo, ":")
	}
	if err := ref.Check(); err != nil {
		return ref, fmt.Errorf("%.200q is not a fully qualified image name: %w", name, err)
	}
	return ref, nil
}
