package bucket

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// cleaned calls use with a bucket that several servers clean up, in virtual time. What is unused stays for an hour, and what a tag stood for
// before for two.
func cleaned(t *testing.T, rule hosted.PushRule, use func(t *testing.T, storage *fake, b *Bucket)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		storage := newFake()
		ctx, stop := context.WithCancel(t.Context())
		for range 3 {
			b := open(t, storage)
			go b.CleanUp(ctx, &uploads{rule: rule})
		}
		use(t, storage, open(t, storage))
		stop()
		synctest.Wait()
	})
}

// keys returns the ends of the keys that begin with a prefix.
func (f *fake) keys(prefix string) (keys []string) {
	list, _, _ := f.List(context.Background(), "test/"+prefix, "", maxPage) // it has no faults
	for _, o := range list {
		if o.Size > 0 || !strings.Contains(o.Key, "/tags/") { // otherwise the tag was deleted
			keys = append(keys, o.Key[strings.LastIndex(o.Key, "/")+1:])
		}
	}
	return keys
}

func mustPush(t *testing.T, b *Bucket, tag, layer string) content.Digest {
	t.Helper()
	d, err := pushImage(t.Context(), b, new(uploads), tagged(tag), layer)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

const inApp = "repos/apps.test/team/app/-/"

// TestRulesDeleteTagsInBucket checks newest and keep. What belongs to a deleted image goes with it, and is not counted.
func TestRulesDeleteTagsInBucket(t *testing.T) {
	cleaned(t, hosted.PushRule{Name: "rule", Newest: 2, Keep: 5 * time.Hour}, func(t *testing.T, storage *fake, b *Bucket) {
		first := mustPush(t, b, "v1", "layer 1")
		mustPush(t, b, content.AttachedTags(first)[1], "a signature")
		data, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "layers": []any{},
			"config":  map[string]any{"mediaType": "application/vnd.oci.empty.v1+json", "digest": content.Sum([]byte("{}")), "size": 2},
			"subject": map[string]any{"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": first, "size": 1}})
		if err != nil {
			t.Fatal(err)
		}
		from := new(uploads)
		from.add(app.Blob(content.Sum([]byte("{}"))), []byte("{}"))
		if err := pushManifest(t.Context(), b, from, hosted.Push{Ref: app.At(content.Sum(data)), Data: data}); err != nil {
			t.Fatal(err)
		}
		for i := 2; i <= 4; i++ {
			time.Sleep(time.Hour)
			mustPush(t, b, fmt.Sprint("v", i), fmt.Sprint("layer ", i))
		}
		if tags := storage.keys(inApp + "tags/v"); len(tags) != 4 {
			t.Errorf("before keep has passed, the tags are %q", tags)
		}
		time.Sleep(24 * time.Hour)
		if tags := storage.keys(inApp + "tags/"); fmt.Sprint(tags) != "[v3 v4]" {
			t.Errorf("the tags are %q", tags)
		}
		if n, m := len(storage.keys(inApp+"manifests/")), len(storage.keys("blobs/")); n != 2 || m != 2 {
			t.Errorf("%d manifests and %d blobs are left", n, m)
		}
	})
}

// TestPulledImageStays pulls an image by its digest again and again after its tag has moved on.
func TestPulledImageStays(t *testing.T) {
	cleaned(t, hosted.PushRule{}, func(t *testing.T, storage *fake, b *Bucket) {
		old := mustPush(t, b, "v1", "layer 1")
		mustPush(t, b, "v1", "layer 2")
		for range 10 {
			time.Sleep(time.Hour)
			b.KeepPulled(app.At(old), new(uploads))
		}
		if _, err := b.manifest(t.Context(), app.At(old), 0); err != nil {
			t.Errorf("it was pulled an hour ago: %v", err)
		}
		time.Sleep(5 * time.Hour)
		if _, err := b.manifest(t.Context(), app.At(old), 0); !errors.Is(err, content.ErrNotFound) {
			t.Errorf("nobody has pulled it for hours: %v", err)
		}
	})
}

// TestBlobsWithoutManifestGo mounts a blob for an image that never comes, and uploads another one.
func TestBlobsWithoutManifestGo(t *testing.T) {
	cleaned(t, hosted.PushRule{}, func(t *testing.T, storage *fake, b *Bucket) {
		d := mustPush(t, b, "v1", "layer")
		to := app
		to.Repo = "other"
		blob := app.Blob(content.Sum([]byte("layer")))
		if err := errors.Join(b.Mount(t.Context(), blob, to), b.Delete(t.Context(), app.At(d), new(uploads))); err != nil {
			t.Fatal(err)
		}
		from := new(uploads)
		from.add(app.Blob(content.Sum([]byte("x"))), []byte("x"))
		b.Send(from, app.Blob(content.Sum([]byte("x"))), 1)
		time.Sleep(30 * time.Minute)
		if n := len(storage.keys("blobs/")); n != 2 {
			t.Errorf("after half an hour, there are %d blobs", n)
		}
		time.Sleep(5 * time.Hour)
		for _, prefix := range []string{"blobs/", "has/", inApp + "manifests/", "names/", "changes/"} {
			if left := storage.keys(prefix); len(left) > 0 {
				t.Errorf("%s has %q", prefix, left)
			}
		}
	})
}

// TestOneServerCleansUp counts how often a clean-up begins.
func TestOneServerCleansUp(t *testing.T) {
	cleaned(t, hosted.PushRule{}, func(t *testing.T, storage *fake, _ *Bucket) {
		begun, last := 0, ""
		for range 24 * 60 {
			time.Sleep(time.Minute)
			if o, err := storage.Stat(t.Context(), "test/cleaned"); err == nil && o.ETag != last {
				begun, last = begun+1, o.ETag
			}
		}
		if every := 24 * time.Hour / time.Duration(max(1, begun)); every < 5*time.Minute || every > 15*time.Minute {
			t.Errorf("it began %d times in a day, and is due each 7.5 minutes", begun)
		}
	})
}

// TestCleanUpLeavesWhatOthersStore has other programs use folders of the same names.
func TestCleanUpLeavesWhatOthersStore(t *testing.T) {
	cleaned(t, hosted.PushRule{}, func(t *testing.T, storage *fake, b *Bucket) {
		d := content.Sum([]byte("x"))
		others := []string{"changes/release-notes.md", "changes/push-plan.md", "changes/failed-push-report", "probe/uptime.json", "names/team/ann",
			"blobs/" + path(d) + "/data", "blobs/sha256/" + d.Hex(), "repos/Team/App/-/tags/v1", "repos/git.test/app/-/tags/v1/notes"}
		for _, key := range append([]string{"probe/" + rand.Text(), "changes/" + deleting + rand.Text()}, others...) {
			if err := b.write(t.Context(), "test/"+key, nil, Writing{}); err != nil {
				t.Fatal(err)
			}
		}
		storage.mu.Lock()
		storage.unfinished = []string{"test/backups/db.tar", "test/blobs/video", b.blobKey(d), "test/cache/blobs/" + path(d)}
		storage.mu.Unlock()
		time.Sleep(goneTags + time.Hour)
		for _, key := range others {
			if _, err := storage.Stat(t.Context(), "test/"+key); err != nil {
				t.Error(err)
			}
		}
		own := len(storage.keys("probe/")) + len(storage.keys("changes/")) - 4
		storage.mu.Lock()
		defer storage.mu.Unlock()
		if own != 0 || fmt.Sprint(storage.unfinished) != "[test/backups/db.tar test/blobs/video]" {
			t.Errorf("%d objects of tidepool's are left, and the uploads %q", own, storage.unfinished)
		}
	})
}

// TestPulledTagStaysInBucket pulls a tag at a server that does not clean up.
func TestPulledTagStaysInBucket(t *testing.T) {
	rule := hosted.PushRule{Name: "rule", Newest: 1}
	cleaned(t, rule, func(t *testing.T, storage *fake, b *Bucket) {
		mustPush(t, b, "prod", "layer")
		for i := range 10 {
			b.MarkPulled(tagged("prod"), "", &uploads{rule: rule})
			time.Sleep(time.Minute)
			mustPush(t, b, fmt.Sprint(i), fmt.Sprint("layer ", i))
			time.Sleep(45 * time.Minute)
		}
		if tags := storage.keys(inApp + "tags/"); fmt.Sprint(tags) != "[9 prod]" {
			t.Errorf("the tags are %q", tags)
		}
		time.Sleep(2 * time.Hour)
		if left := append(storage.keys(inApp+"tags/"), storage.keys(inApp+"pulled/")...); fmt.Sprint(left) != "[9]" {
			t.Errorf("without pulls, %q are left", left)
		}
	})
}
