package sim

import (
	"errors"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestOnlyTheHolderResolvesPushedTags covers a pull whose tag is deleted between the cache's two lookups, so that the cache turns
// to its source. The source must not ask the other members: one of them may still have an earlier version of the tag.
func TestOnlyTheHolderResolvesPushedTags(t *testing.T) {
	scripted(t, 3, 3, func(s script) {
		repo := &repository{name: "app"}
		s.push(0, repo, 1)
		tag := content.Ref{Registry: HostedRegistry, Repo: repo.name, Kind: content.KindManifest, Tag: "t0"}
		for _, m := range s.members {
			if a, err := m.run.router.Resolve(s.t.Context(), tag, content.Whole); !errors.Is(err, content.ErrNotFound) {
				s.t.Errorf("the source of %s resolves %s to %q (%v), want not found", m.name, tag, a.Digest, err)
			}
		}
	})
}
