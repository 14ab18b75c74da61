package scenario

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestOnlyExportLooksForCosignTagsOfAttestations(t *testing.T) {
	const images, attestations, tagsOfEach = 4, 3, 3 // the index counts as an image
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		index := publishAttested(o, repo, "1")
		w := inBubble(t, o)
		const cosignTags, referrers = "/manifests/sha256-", "/referrers/"
		countPaths := func(part string) int {
			paths := map[string]bool{}
			for _, r := range o.Requests() {
				if strings.Contains(r.Path, part) {
					paths[r.Path] = true
				}
			}
			return len(paths)
		}
		w.pin("docker.io/" + repo + ":1")
		if got := countPaths(cosignTags); got != images*tagsOfEach {
			t.Errorf("pin has looked up %d cosign tags, want %d", got, images*tagsOfEach)
		}
		if got, want := countPaths(referrers), images+2*attestations; got != want {
			t.Errorf("pin has requested %d lists of referrers, want %d, including those of attestations and their signatures", got, want)
		}

		o.Forget()
		_, err := warm.ContentsOf(t.Context(), w.registries(), content.Ref{Registry: "docker.io", Repo: repo, Kind: content.KindManifest}.At(index), nil)
		if got, want := countPaths(cosignTags), (images+attestations)*tagsOfEach; err != nil || got != want {
			t.Errorf("an export has looked up %d cosign tags, want %d; %v", got, want, err)
		}
	})
}
