package bucket

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/sourcetest"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// upstream is a registry that counts its requests.
type upstream struct {
	content.Source
	resolved, opened atomic.Int32
	err              atomic.Pointer[error]
}

func (u *upstream) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	u.resolved.Add(1)
	if err := u.err.Load(); err != nil {
		return content.Answer{}, *err
	}
	return u.Source.Resolve(ctx, ref, want)
}

func (u *upstream) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	u.opened.Add(1)
	if err := u.err.Load(); err != nil {
		return content.Answer{}, *err
	}
	return u.Source.Open(ctx, ref, want)
}

func (u *upstream) requests() [2]int32 { return [2]int32{u.resolved.Swap(0), u.opened.Swap(0)} }

// storage counts the requests to an object storage, and may be slow.
type storage struct {
	*fake
	gets, puts, others atomic.Int32
	wait               atomic.Int64
}

func (s *storage) Get(ctx context.Context, key string, off, n int64) (Object, error) {
	s.gets.Add(1)
	select {
	case <-time.After(time.Duration(s.wait.Load())):
		return s.fake.Get(ctx, key, off, n)
	case <-ctx.Done():
		return Object{}, ctx.Err()
	}
}

func (s *storage) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	s.puts.Add(1)
	return s.fake.Put(ctx, key, body, size, how)
}

func (s *storage) Stat(ctx context.Context, key string) (Object, error) {
	s.others.Add(1)
	return s.fake.Stat(ctx, key)
}

func (s *storage) List(ctx context.Context, prefix, after string, n int) ([]Object, bool, error) {
	s.others.Add(1)
	return s.fake.List(ctx, prefix, after, n)
}

// site is a server with a disk of its own.
type site struct {
	*Cached
	disk uploads
}

func newSite(t *testing.T, from content.Source, objects Objects, access Access) *site {
	s := new(site)
	s.Cached = NewCached(CachedOptions{
		Objects: objects, Prefix: "cache/", Next: func() content.Source { return from }, Access: func(string) Access { return access },
		Usable: func(_ content.Ref, asOf time.Time) bool { return time.Since(asOf) < 48*time.Hour },
		Stored: func(ref content.Ref) (LocalFile, int64, error) {
			f, size, err := s.disk.File(t.Context(), ref)
			if err != nil {
				return nil, 0, content.ErrNotHeld
			}
			return f, size, nil
		},
	})
	t.Cleanup(s.Close)
	return s
}

// pull reads content to its end and stores it, as the cache does.
func (s *site) pull(ctx context.Context, ref content.Ref) ([]byte, error) {
	a, err := s.Open(ctx, ref, content.Whole)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(a.Body)
	if err = errors.Join(err, a.Body.Close()); err != nil {
		return nil, err
	}
	if ref.Tag != "" {
		ref = ref.At(content.Sum(data))
	}
	s.disk.add(ref, data)
	s.Upload(ref)
	return data, nil
}

// pullImage pulls app:1 and its layer, which is "layer".
func (s *site) pullImage(t *testing.T) {
	t.Helper()
	manifest, err := s.pull(t.Context(), tagged("1"))
	if err != nil || !bytes.Contains(manifest, []byte(layerDigest.String())) {
		t.Fatalf("the manifest is %q, %v", manifest, err)
	}
	if layer, err := s.pull(t.Context(), app.Blob(layerDigest)); err != nil || string(layer) != "layer" {
		t.Fatalf("the layer is %q, %v", layer, err)
	}
}

var layerDigest = content.Sum([]byte("layer"))

// newUpstream returns a registry with the image app:1.
func newUpstream(t *testing.T) *upstream {
	b := open(t, newFake())
	if _, err := pushImage(t.Context(), b, new(uploads), tagged("1"), "layer"); err != nil {
		t.Fatal(err)
	}
	return &upstream{Source: b}
}

// TestCachedSource runs the tests of all sources on a server whose bucket has the content already.
func TestCachedSource(t *testing.T) {
	testenv.Slow(t)
	sourcetest.Run(t, func(t *testing.T, s *sourcetest.Stock) content.Source {
		from, registry, objects := new(uploads), open(t, newFake()), newFake()
		first := newSite(t, registry, objects, WithoutLogin)
		want := uint64(0)
		for _, r := range s.Repos {
			repo := content.Ref{Registry: s.Registry, Repo: r.Name, Kind: content.KindManifest}
			for _, x := range r.Blobs {
				blob, size := repo.Blob(x.Digest), int64(len(x.Data))
				from.add(blob, x.Data)
				if err := errors.Join(registry.await(t.Context(), from, blob, size), registry.addBlob(t.Context(), blob, size)); err != nil {
					t.Fatal(err)
				}
				if _, err := first.pull(t.Context(), blob); err != nil {
					t.Fatal(err)
				}
				want++
			}
			for _, m := range r.Manifests {
				if err := pushManifest(t.Context(), registry, from, hosted.Push{Ref: repo.At(m.Digest), Tags: m.Tags, Data: m.Data, Gaps: true}); err != nil {
					t.Fatal(err)
				}
				if _, err := first.pull(t.Context(), repo.At(m.Digest)); err != nil {
					t.Fatal(err)
				}
				want++
			}
		}
		for n := first.Stats(); n.Uploaded < want; n = first.Stats() {
			if n.Dropped > 0 {
				t.Fatalf("not uploaded: %+v", n)
			}
			time.Sleep(time.Millisecond) // only the counter tells
		}
		return newSite(t, registry, objects, WithoutLogin)
	})
}

// TestSecondSiteSparesTheRegistry pulls an image at one site, and then at another one with the same bucket.
func TestSecondSiteSparesTheRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), &storage{fake: newFake()}
		newSite(t, registry, objects, WithoutLogin).pullImage(t)
		if n := registry.requests(); n != [2]int32{0, 2} {
			t.Errorf("the first pull made %d requests for descriptions and %d for content", n[0], n[1])
		}
		synctest.Wait()
		if gets, puts := objects.gets.Swap(0), objects.puts.Swap(0); gets != 2 || puts != 4 {
			t.Errorf("the first pull made %d GET and %d PUT requests to the bucket", gets, puts)
		}
		second := newSite(t, registry, objects, WithoutLogin)
		second.pullImage(t)
		synctest.Wait()
		if n := registry.requests(); n != [2]int32{1, 0} {
			t.Errorf("the second pull made %d requests for descriptions and %d for content", n[0], n[1])
		}
		if gets, puts := objects.gets.Load(), objects.puts.Load(); gets != 4 || puts != 1 { // the tag, its manifest, and a layer by two; the tag's time
			t.Errorf("the second pull made %d GET and %d PUT requests to the bucket", gets, puts)
		}
		if n := objects.others.Load(); n > 0 {
			t.Errorf("%d other requests to the bucket", n)
		}
		if n := second.Stats(); n.Found != 2 || n.Missing != 0 {
			t.Errorf("the counters are %+v", n)
		}
	})
}

// TestCachedContentNeedsItsRepository asks for a layer by the name of another registry, which does not have it.
func TestCachedContentNeedsItsRepository(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, newUpstream(t), newFake(), WithoutLogin)
		s.pullImage(t)
		synctest.Wait()
		for _, other := range []content.Ref{{Registry: "other.test", Repo: app.Repo}, {Registry: app.Registry, Repo: "team/other"}} {
			if _, err := s.Open(t.Context(), other.Blob(layerDigest), content.Whole); !errors.Is(err, content.ErrNotFound) {
				t.Errorf("%s has the layer of another repository: %v", other, err)
			}
		}
	})
}

// TestNewSiteWithoutRegistry starts a server with an empty disk while the registry is down.
func TestNewSiteWithoutRegistry(t *testing.T) {
	for _, access := range []Access{WithoutLogin, WithLogin} {
		synctest.Test(t, func(t *testing.T) {
			registry, objects := newUpstream(t), newFake()
			newSite(t, registry, objects, access).pullImage(t)
			synctest.Wait()
			registry.err.Store(new(errDown))
			time.Sleep(time.Hour)
			s := newSite(t, registry, objects, access)
			if a, err := s.Resolve(t.Context(), tagged("1"), content.Whole); err != nil || !a.Stale || time.Since(a.AsOf) != time.Hour {
				t.Errorf("the tag is %+v, %v", a, err)
			}
			s.pullImage(t)

			time.Sleep(24 * time.Hour)
			_, err := newSite(t, registry, objects, access).pull(t.Context(), tagged("1"))
			if (err == nil) != (access == WithoutLogin) {
				t.Errorf("a day later, access %d: %v", access, err)
			}
			time.Sleep(24 * time.Hour)
			if _, err := newSite(t, registry, objects, access).pull(t.Context(), tagged("1")); !errors.Is(err, content.ErrUnavailable) {
				t.Errorf("a tag that is too old: %v", err)
			}
		})
	}
}

// TestRegistryDecidesWhoReads checks that the bucket does not replace the permission of a registry.
func TestRegistryDecidesWhoReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), &storage{fake: newFake()}
		newSite(t, registry, objects, WithLogin).pullImage(t)
		synctest.Wait()
		time.Sleep(time.Hour)
		registry.err.Store(new(content.ErrDenied))
		for _, ref := range []content.Ref{tagged("1"), app.Blob(layerDigest)} {
			if _, err := newSite(t, registry, objects, WithLogin).pull(t.Context(), ref); !errors.Is(err, content.ErrDenied) {
				t.Errorf("%s: the registry has revoked the login: %v", ref, err)
			}
		}
		registry.err.Store(nil)
		objects.gets.Store(0)
		newSite(t, registry, objects, WithClientsLogin).pullImage(t)
		caller := content.Request{Caller: "somebody"}
		if _, err := newSite(t, registry, objects, WithoutLogin).pull(caller.Context(t.Context()), tagged("1")); err != nil {
			t.Error(err)
		}
		if n := objects.gets.Load(); n > 0 {
			t.Errorf("%d requests to the bucket for clients with a login of their own", n)
		}
	})
}

// TestSlowBucketDelaysOnePull has the bucket stop in several ways. The registry answers at once.
func TestSlowBucketDelaysOnePull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), &storage{fake: newFake()}
		objects.wait.Store(int64(time.Minute))
		s := newSite(t, registry, objects, WithoutLogin)
		began := time.Now()
		s.pullImage(t)
		if d := time.Since(began); d != answerTime {
			t.Errorf("a pull with a slow bucket took %v", d)
		}
		objects.wait.Store(0)
		time.Sleep(time.Minute)
		if n := s.Stats(); n.Uploaded != 3 || n.Dropped != 0 {
			t.Errorf("after the bucket was slow: %+v", n)
		}
		registry.requests()

		objects.set(faults{cut: 1})
		s = newSite(t, registry, objects, WithoutLogin)
		a, err := s.Open(t.Context(), app.Blob(layerDigest), content.Whole)
		if err == nil {
			_, err = io.ReadAll(a.Body)
		}
		for err != nil { // the cache asks for the rest
			_, err = s.pull(t.Context(), app.Blob(layerDigest))
		}
		if n := registry.requests(); n != [2]int32{0, 1} {
			t.Errorf("%d and %d requests to the registry after the bucket failed", n[0], n[1])
		}
	})
}

// TestMissingContentIsNotAskedForAgain reads a blob in ranges that the bucket does not have.
func TestMissingContentIsNotAskedForAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := &storage{fake: newFake()}
		s := newSite(t, newUpstream(t), objects, WithoutLogin)
		for off := range int64(5) {
			a, err := s.Open(t.Context(), app.Blob(layerDigest), content.Want{Off: off, N: 1})
			if err != nil {
				t.Fatal(err)
			}
			_ = a.Body.Close()
		}
		if n := objects.gets.Load(); n != 1 {
			t.Errorf("%d requests for a missing blob", n)
		}
	})
}

// TestExpiredContentIsUploadedAgain deletes what a lifecycle rule may delete, in any order.
func TestExpiredContentIsUploadedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), newFake()
		for range 3 {
			s := newSite(t, registry, objects, WithoutLogin)
			s.pullImage(t)
			synctest.Wait()
			key := s.in.blobKey(layerDigest)
			if _, err := objects.Stat(t.Context(), key); err != nil {
				t.Error(err)
			}
			if err := objects.Delete(t.Context(), key); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestWrongBytesAreReplaced damages a layer in the bucket.
func TestWrongBytesAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), newFake()
		s := newSite(t, registry, objects, WithoutLogin)
		s.pullImage(t)
		synctest.Wait()
		key := s.in.blobKey(layerDigest)
		if err := objects.Put(t.Context(), key, bytes.NewReader([]byte("wrong")), 5, Writing{}); err != nil {
			t.Fatal(err)
		}
		doubtful := content.Request{Doubts: 1}
		if data, err := s.pull(doubtful.Context(t.Context()), app.Blob(layerDigest)); err != nil || string(data) != "layer" {
			t.Errorf("%q, %v", data, err)
		}
		synctest.Wait()
		if data, err := newSite(t, registry, objects, WithoutLogin).pull(t.Context(), app.Blob(layerDigest)); err != nil || string(data) != "layer" {
			t.Errorf("the bucket has %q, %v", data, err)
		}
	})
}

// TestPullNeedsNoList pulls a pushed image by a server that knows nothing yet.
func TestPullNeedsNoList(t *testing.T) {
	objects := &storage{fake: newFake()}
	if _, err := pushImage(t.Context(), open(t, objects), new(uploads), tagged("1"), "layer"); err != nil {
		t.Fatal(err)
	}
	objects.gets.Store(0)
	objects.others.Store(0)
	b := open(t, objects)
	for _, ref := range []content.Ref{tagged("1"), app.Blob(layerDigest)} {
		a, err := b.Open(t.Context(), ref, content.Whole)
		if err != nil {
			t.Fatal(err)
		}
		_ = a.Body.Close()
	}
	if gets, others := objects.gets.Load(), objects.others.Load(); gets != 4 || others != 0 {
		t.Errorf("%d GET and %d other requests", gets, others)
	}
}

// TestStoredContentIsUploadedOnce has a site upload what it had before there was a bucket, while that is down at first.
func TestStoredContentIsUploadedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, objects := newUpstream(t), &storage{fake: newFake()}
		s := newSite(t, registry, objects, WithoutLogin)
		a, err := registry.Open(t.Context(), tagged("1"), content.Whole)
		if err != nil {
			t.Fatal(err)
		}
		manifest, err := io.ReadAll(a.Body)
		if err != nil {
			t.Fatal(err)
		}
		image, layer := app.At(a.Digest), app.Blob(layerDigest)
		s.disk.add(image, manifest)
		s.disk.add(layer, []byte("layer"))
		objects.set(faults{down: true})
		time.AfterFunc(time.Minute, func() { objects.set(faults{}) })
		for _, puts := range []int32{4, 0} {
			err := errors.Join(s.Keep(t.Context(), image), s.Keep(t.Context(), layer), s.Keep(t.Context(), app.Blob(content.Sum(nil))),
				s.KeepTag(t.Context(), tagged("1"), a.Digest, time.Now().Add(-time.Hour)))
			if n := objects.puts.Swap(0); err != nil || n != puts {
				t.Errorf("%d writes, want %d, %v", n, puts, err)
			}
		}
		registry.err.Store(new(errDown))
		newSite(t, registry, objects, WithoutLogin).pullImage(t)
	})
}
