package admission

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// BenchmarkTags asks for what a tag gives, and whether its digest is served, in repositories of different sizes.
func BenchmarkTags(b *testing.B) {
	for _, tags := range []int{10, 10_000} {
		b.Run(fmt.Sprint(tags), func(b *testing.B) {
			h, now := newHistory(), time.Now()
			tag := content.Ref{Registry: "docker.io", Repo: "library/app", Kind: content.KindManifest}
			for i := range tags {
				tag.Tag = fmt.Sprint(i)
				h.Name(tag, content.Sum([]byte(tag.Tag)), now)
			}
			rule, at := Rule{Age: 72 * time.Hour}, tag.At(content.Sum([]byte(tag.Tag)))
			for b.Loop() {
				h.Choose(tag, rule, now)
				h.Judge(at, rule, now)
				h.Name(tag, at.Digest, now)
				h.Since(h.Change())
			}
		})
	}
}
