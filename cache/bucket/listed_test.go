package bucket

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// withList is a server with a list of images in use.
type withList struct {
	*uploads
	names []content.Ref
}

func (l withList) IsListed(name content.Ref) bool { return slices.Contains(l.names, name) }

func TestRetentionSparesListedImagesInBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newFake()
		b, digests := open(t, storage), map[string]content.Digest{}
		for _, tag := range []string{"by-tag", "by-digest", "unlisted", "main"} {
			digests[tag] = mustPush(t, b, tag, "layer "+tag)
			time.Sleep(time.Minute)
		}
		mustPush(t, b, "main", "the next layer")
		ctx, stop := context.WithCancel(t.Context())
		names := []content.Ref{tagged("by-tag"), app.At(digests["by-digest"]), app.At(digests["main"])}
		go b.CleanUp(ctx, withList{&uploads{rule: hosted.PushRule{Name: "rule", Newest: 1}}, names})
		time.Sleep(8 * time.Hour)
		if got, want := storage.keys(inApp+"tags/"), []string{"by-digest", "by-tag", "main"}; !slices.Equal(got, want) {
			t.Errorf("want the tags %q, got %q", want, got)
		}
		if got := storage.keys(inApp + "manifests/"); len(got) != 4 || slices.Contains(got, text(digests["unlisted"])) {
			t.Errorf("want all manifests but the unlisted one, got %q", got)
		}
		stop()
		synctest.Wait()
	})
}
