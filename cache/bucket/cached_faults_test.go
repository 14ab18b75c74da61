package bucket

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestOtherServersGetNoPrivateContent has a server pull by its login. Others with the same bucket have none, or one with other rights.
func TestOtherServersGetNoPrivateContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), &storage{fake: newFake()}
		newSite(t, registry, objects, WithLogin).pullImage(t)
		synctest.Wait()
		image, err := registry.Resolve(t.Context(), tagged("1"), content.Whole)
		if err != nil {
			t.Fatal(err)
		}
		registry.err.Store(new(content.ErrDenied))
		for _, access := range []Access{WithoutLogin, WithLogin} {
			stranger := newSite(t, registry, objects, access)
			for _, ref := range []content.Ref{tagged("1"), app.At(image.Digest), app.Blob(layerDigest)} {
				if _, err := stranger.pull(t.Context(), ref); !errors.Is(err, content.ErrDenied) {
					t.Errorf("%s: got %v, and the registry does not allow it (%d)", ref, err, access)
				}
			}
		}
	})
}

// stopping is a storage that sends the first byte of an object, and then no more.
type stopping struct{ *storage }

func (s stopping) Get(ctx context.Context, key string, off, n int64) (Object, error) {
	o, err := s.storage.Get(ctx, key, off, n)
	if err == nil && strings.Contains(key, "/blobs/") {
		o.Body = io.NopCloser(io.MultiReader(io.LimitReader(o.Body, 1), untilDone{ctx}))
	}
	return o, err
}

type untilDone struct{ context.Context }

func (u untilDone) Read([]byte) (int, error) {
	<-u.Done()
	return 0, u.Err()
}

// TestBucketStopsInLayer checks that the registry sends the rest of a layer when the bucket does not go on.
func TestBucketStopsInLayer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), &storage{fake: newFake()}
		newSite(t, registry, objects, WithoutLogin).pullImage(t)
		synctest.Wait()
		s := newSite(t, registry, stopping{objects}, WithoutLogin)
		began := time.Now()
		if _, err := s.pull(t.Context(), app.Blob(layerDigest)); !errors.Is(err, content.ErrUnavailable) || errors.Is(err, context.Canceled) {
			t.Errorf("the bucket stopped, and the error is %v", err)
		}
		registry.requests()
		if _, err := s.pull(t.Context(), app.Blob(layerDigest)); err != nil || registry.requests() != [2]int32{0, 1} {
			t.Errorf("the registry was not asked for the rest: %v", err)
		}
		if d := time.Since(began); d != answerTime {
			t.Errorf("that took %v", d)
		}
	})
}

// signing is a storage that makes URLs for clients.
type signing struct{ *storage }

func (signing) Sign(context.Context, string, time.Duration) (string, error) {
	return "https://bucket.test", nil
}

// TestDirectClientsDoNotWaitForBucket checks that a bucket that has failed is not asked for the next URL.
func TestDirectClientsDoNotWaitForBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := &storage{fake: newFake()}
		s := newSite(t, newUpstream(t), signing{objects}, WithoutLogin)
		blob := app.Blob(layerDigest)
		for key, data := range map[string]string{s.keyOf(blob, false): "50000000", s.in.blobKey(layerDigest): "the layer"} {
			if err := objects.Put(t.Context(), key, strings.NewReader(data), int64(len(data)), Writing{}); err != nil {
				t.Fatal(err)
			}
		}
		if at, err := s.Direct(t.Context(), blob); at == "" || err != nil {
			t.Fatalf("%q, %v", at, err)
		}
		objects.set(faults{down: true})
		objects.others.Store(0)
		for range 3 {
			if at, err := s.Direct(t.Context(), blob); err == nil {
				t.Errorf("the bucket is down, and the client is sent to %s", at)
			}
		}
		if n := objects.others.Load(); n != 1 {
			t.Errorf("%d requests to a bucket that is down", n)
		}
	})
}

// TestDamagedTagIsWrittenAgain has the bucket say nothing useful about a tag that this server knows.
func TestDamagedTagIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := &storage{fake: newFake()}
		s := newSite(t, newUpstream(t), objects, WithoutLogin)
		if err := objects.Put(t.Context(), s.keyOf(tagged("1"), false), strings.NewReader("{"), 1, Writing{}); err != nil {
			t.Fatal(err)
		}
		if err := s.KeepTag(t.Context(), tagged("1"), layerDigest, time.Now()); err != nil {
			t.Error(err)
		}
		if last, _, err := s.lastTag(t.Context(), tagged("1")); err != nil || last.Digest != layerDigest {
			t.Errorf("the tag is %v, %v", last, err)
		}
	})
}
