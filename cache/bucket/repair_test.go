package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// damageLikeAnOldPush leaves what 1.8.0 did if it was killed in a push: the manifest and its announcement, but not the key of its layer.
func damageLikeAnOldPush(t *testing.T, b *Bucket, image artifact) {
	t.Helper()
	blob := app.Blob(content.Sum(image.blob))
	announcement := repository(app) + "\n" + image.ref().Digest.String() + "\n" + blob.Digest.String()
	err := errors.Join(b.delete(t.Context(), b.hasKey(blob)), b.write(t.Context(), b.changeKeys()+pushing+rand.Text(), []byte(announcement), Writing{}))
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(48 * time.Hour) // so the first garbage collection would delete the layer
}

// noLayerKeys is an object store that rejects the keys which say that a repository has a blob.
type noLayerKeys struct{ *fake }

func (s noLayerKeys) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	if strings.HasPrefix(key, "test/has/") {
		return ErrRefused
	}
	return s.fake.Put(ctx, key, body, size, how)
}

func TestInterruptedPushOfAnOlderReleaseIsRepaired(t *testing.T) {
	for name, first := range map[string]func(*testing.T, *fake){
		"by a regular run": func(*testing.T, *fake) {},
		"by purge --expired": func(t *testing.T, storage *fake) {
			if _, err := open(t, storage).Expire(t.Context(), new(keepsReplaced), false); err != nil {
				t.Fatal(err)
			}
		},
		"after failed repairs": func(t *testing.T, storage *fake) {
			for range 3 {
				if err := collect(t.Context(), open(t, noLayerKeys{storage})); !errors.Is(err, ErrRefused) {
					t.Errorf("garbage collection returns %v, want the failure of the repair", err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, storage := t.Context(), newFake()
				if err := pushRelease(ctx, open(t, storage), tagged("1")); err != nil {
					t.Fatal(err)
				}
				damageLikeAnOldPush(t, open(t, storage), release.entries[0])
				first(t, storage)
				if err := errors.Join(collect(ctx, open(t, storage)), checkRelease(ctx, open(t, storage), tagged("1"))); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestInterruptedDeletionOfAnOlderReleaseIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, storage := t.Context(), newFake()
		b, index := open(t, storage), release.ref()
		err := errors.Join(pushRelease(ctx, b, index), b.write(ctx, b.repo(app).unused(index.Digest), release.data, Writing{}),
			b.delete(ctx, b.repo(app).uses(release.entries[0].ref().Digest)+useBy(index.Digest)))
		if err = errors.Join(err, collect(ctx, open(t, storage)), checkRelease(ctx, open(t, storage), index)); err != nil {
			t.Error(err)
		}
	})
}

func TestRepairGivesASparseImageNoLayerOfAnotherRepository(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, storage, thief := t.Context(), newFake(), newImage("private", content.Descriptor{})
		b := open(t, storage)
		_, err := pushImage(ctx, b, new(uploads), base.Tagged("1"), "private")
		err = errors.Join(err, pushManifest(ctx, b, new(uploads), hosted.Push{Ref: tagged("thief"), Data: thief.data, Sparse: true}))
		if err = errors.Join(err, pushRelease(ctx, b, tagged("1"))); err != nil {
			t.Fatal(err)
		}
		damageLikeAnOldPush(t, b, release.entries[0])
		if err := collect(ctx, open(t, storage)); err != nil {
			t.Fatal(err)
		}
		if _, err := open(t, storage).Resolve(ctx, app.Blob(content.Sum(thief.blob)), content.Whole); !errors.Is(err, content.ErrNotFound) {
			t.Errorf("the request for the other repository's layer returns %v, want it not found", err)
		}
	})
}
