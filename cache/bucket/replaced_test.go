package bucket

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

func TestImageReplacedByImportStaysUntilItIsDeleted(t *testing.T) {
	cleaned(t, hosted.PushRule{}, func(t *testing.T, storage *fake, b *Bucket) {
		ctx := t.Context()
		move := func(to content.Digest, isImport bool) {
			t.Helper()
			doc, err := b.manifest(ctx, app.At(to), time.Minute)
			if err == nil {
				err = pushManifest(ctx, b, new(uploads), hosted.Push{Ref: tagged("1"), Data: doc.Data, Import: isImport})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		wantPins := func(want map[string]bool) (pins []hosted.Pin) {
			t.Helper()
			pins, err := b.ReplacedByImports(ctx)
			got := map[string]bool{} // whether it is in use
			for _, p := range pins {
				got[p.Ref.Digest.Hex()] = p.IsPushed()
			}
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("want %v, got %v: %v", want, got, err)
			}
			return pins
		}
		old, next := mustPush(t, b, "1", "layer 1"), mustPush(t, b, "next", "layer 2")
		mustPush(t, b, "1.4.1", "layer 1")
		move(next, true)
		wantPins(map[string]bool{old.Hex(): true})
		for _, tag := range []string{"1.4.1", "next"} {
			if err := b.Delete(ctx, tagged(tag), new(uploads)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(8 * time.Hour)
		b.KeepPulled(app.At(old), new(uploads))
		time.Sleep(time.Minute)
		if at := wantPins(map[string]bool{old.Hex(): false})[0].At; time.Since(at) > 2*time.Minute {
			t.Errorf("a pull has not restarted its time, which began %v ago", time.Since(at))
		}

		move(old, false) // a rollback
		time.Sleep(8 * time.Hour)
		wantPins(map[string]bool{old.Hex(): true, next.Hex(): false})
		if err := b.Delete(ctx, app.At(next), new(uploads)); err != nil {
			t.Fatal(err)
		}
		if marks := storage.keys("replaced/"); len(marks) != 1 {
			t.Errorf("want only the mark of the image that is left, got %q", marks)
		}
		if err := whole(ctx, b, tagged("1")); err != nil {
			t.Error(err)
		}
	})
}
