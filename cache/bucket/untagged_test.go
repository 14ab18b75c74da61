package bucket

import (
	"maps"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func TestUntaggedImagesAreThoseThatNoTagHasNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, newFake())
		mustPush(t, b, "rolled-back", "good")
		bad := mustPush(t, b, "rolled-back", "bad")
		mustPush(t, b, "rolled-back", "good")
		mustPush(t, b, "stable", "shared")
		mustPush(t, b, "latest", "shared")
		mustPush(t, b, "latest", "newer")
		deleted := mustPush(t, b, "deleted", "gone")
		if err := b.Delete(t.Context(), tagged("deleted"), new(uploads)); err != nil {
			t.Fatal(err)
		}
		got, err := b.Untagged(t.Context(), app)
		if want := (map[content.Digest]string{bad: "rolled-back", deleted: "deleted"}); err != nil || !maps.Equal(got, want) {
			t.Errorf("got %v (%v), want %v", got, err, want)
		}
	})
}
