package scenario

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// smallLayer returns a version of a gzip layer of about 100 KB.
func smallLayer(seed uint64, version int) []byte {
	return origintest.LayerVersion(seed, version, 300<<10)
}

// takesAs is takes for another repository.
func (s site) takesAs(o *origintest.Origin, name, tag string, img *origintest.Image) int64 {
	s.t.Helper()
	before := s.line.Bytes.Load()
	o.Put(name, tag, img)
	s.get("/v2/"+name+"/manifests/"+tag).brings(s.t, img.Top.Content)
	for _, b := range img.Blobs {
		s.get("/v2/"+name+"/blobs/"+b.Digest.String()).brings(s.t, b.Content)
	}
	return 100 * (s.line.Bytes.Load() - before) / img.Size()
}

func TestBestBaseIsFound(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	image := origintest.ImageOf
	type pulled struct {
		name string
		img  *origintest.Image
	}
	many := func(version int) *origintest.Image {
		var layers [][]byte
		for seed := range uint64(6) {
			layers = append(layers, origintest.LayerVersion(seed, version, 120<<10+int(seed)*20<<10))
		}
		return image(layers...)
	}
	inZstd := func(version int) *origintest.Image {
		z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		return image(z.EncodeAll(origintest.FilesVersion(1, version, 600<<10), nil))
	}
	plain := func(version int) *origintest.Image {
		tar, err := gzip.NewReader(bytes.NewReader(origintest.LayerVersion(1, version, 200<<10)))
		check(t, err)
		data, err := io.ReadAll(tar)
		check(t, err)
		return image(data)
	}
	for name, c := range map[string]struct {
		has  []pulled
		next *origintest.Image
		most int64
	}{
		"in another repository": {[]pulled{{"team/other", image(smallLayer(1, 0))}}, image(smallLayer(1, 1)), 15},
		"not the variant that was pulled last": {
			[]pulled{{repo, image(smallLayer(1, 0))}, {repo, image(smallLayer(2, 0))}, {repo, image(smallLayer(3, 0))}}, image(smallLayer(1, 1)), 15},
		"in another position":   {[]pulled{{repo, image(smallLayer(1, 0), smallLayer(2, 0))}}, image(smallLayer(2, 1), smallLayer(1, 1)), 15},
		"in a layer that stays": {[]pulled{{repo, image(smallLayer(1, 0))}}, image(smallLayer(1, 0), smallLayer(1, 1)), 10},
		"small layers":          {[]pulled{{repo, many(0)}}, many(1), 25},
		"zstd":                  {[]pulled{{repo, inZstd(0)}}, inZstd(1), 20},
		"uncompressed":          {[]pulled{{repo, plain(0)}}, plain(1), 10},
		"zstd after gzip":       {[]pulled{{repo, image(origintest.LayerVersion(1, 0, 600<<10))}}, inZstd(1), 60},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			s := siteOf(t, inBubble(t, o), 0)
			for i, old := range c.has {
				s.takesAs(o, old.name, fmt.Sprintf("%c-build", 'a'+i), old.img)
				time.Sleep(time.Minute)
			}
			between(t, s.takes(o, "", c.next), 0, c.most)
		})
	}
}

func TestBaseMustBeReadableInItsOwnRepository(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	old, img := origintest.ImageOf(smallLayer(1, 0)), origintest.ImageOf(smallLayer(1, 1))
	from := func(name string, d content.Digest) string {
		return blobPath(layerOf(img).Digest) + "/delta?wait=1&from=" + name + "@" + d.String()
	}
	bubble(t, "access rules", func(t *testing.T) {
		o := origintest.New()
		o.Put("team/secret", "1", old)
		o.Put(repo, "1", img)
		w := inBubble(t, o, plan{file: "access:\n  htpasswd: " + usersFile(t) + "\n  rules:\n    - {who: 'user:ann', may: pull}\n" +
			"    - {who: anyone, may: pull, on: 'docker.io/library/**'}\n"})
		w.get(from("team/secret", layerOf(old).Digest), as("ann")...).is(t, http.StatusOK)
		unknown := w.get(from("library/none", content.Sum(nil)))
		for _, name := range []string{"team/secret", "docker.io/team/secret", "team/none", "library/none", repo, "Not/../valid"} {
			if a := w.get(from(name, layerOf(old).Digest)); a.status != http.StatusNotFound || !bytes.Equal(a.body, unknown.body) {
				t.Errorf("from %s: %v %s, want the same 404 as for a layer that does not exist: %s", name, a, a.body, unknown.body)
			}
		}
	})
	for name, c := range map[string]struct {
		then func(*origintest.Origin, *pool)
		want int
	}{
		"deleted upstream": {func(o *origintest.Origin, _ *pool) { o.Delete(repo, layerOf(old).Digest) }, http.StatusOK},
		"recalled":         {func(_ *origintest.Origin, w *pool) { w.recall(repo, old.Top.Digest.String(), "") }, http.StatusNotFound},
		"deleted and purged": {func(o *origintest.Origin, w *pool) {
			o.Delete(repo, layerOf(old).Digest)
			w.purged(admin.PurgeOrder{Images: []string{repo + ":1"}})
		}, http.StatusNotFound},
		"deleted, and the repository was denied for a while": {func(o *origintest.Origin, w *pool) {
			o.Delete(repo, layerOf(old).Digest)
			denied := o.When(origintest.Repo(repo)).Status(http.StatusForbidden)
			w.get(manifestPath("1")).is(w.t, http.StatusForbidden)
			denied.End()
		}, http.StatusNotFound},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			o.RequireBasic()
			o.Private(repo)
			o.Account("alice", "secret", repo)
			password := filepath.Join(t.TempDir(), "password")
			check(t, os.WriteFile(password, []byte("secret"), 0o600))
			w := inBubble(t, o, plan{registries: map[string]string{}, file: neverFresh + "in_use: {complete: never}\nupstreams:\n  docker.io: " +
				"{endpoints: ['http://hub.test'], cleartext_login: true, credentials: [{username: alice, password_file: '" + password + "'}]}\n"})
			o.Put(repo, "1", old)
			o.Put(repo, "2", img)
			w.pulls("1", old)
			c.then(o, w)
			time.Sleep(3 * day)
			w.get(manifestPath("2")).is(t, http.StatusOK)
			w.get(deltaPath(img, old)+"&wait=1").is(t, c.want)
		})
	}
}

func TestWhoWaitsForDelta(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	img := versions()[1]
	// makeLate has the central cache lose the old layer, which then takes long to fetch.
	makeLate := func(o *origintest.Origin, centre *pool, took time.Duration) {
		centre.close()
		centre.plan.dir = centre.t.TempDir()
		centre.open()
		o.When(origintest.GET, origintest.Of(layerOf(versions()[0]).Digest)).Delay(took)
		o.Put(repo, "1", img)
	}
	bubble(t, "a client, while that is sooner than the download", func(t *testing.T) {
		o, centre, s := updating(t)
		makeLate(o, centre, 3*time.Second)
		between(t, s.takes(o, "1", img), 0, 10)
	})
	bubble(t, "a client on a metered link, and it is not left in silence", func(t *testing.T) {
		o, centre, s := updating(t, withFile("deltas: {fetch: wait}\n"))
		s.line.Rate.Store(50e6)
		makeLate(o, centre, 12*time.Second)
		s.get(manifestPath("1")).is(t, http.StatusOK)
		s.line.Bytes.Store(0)
		began := time.Now()
		res, err := s.ask(t.Context(), http.MethodGet, blobPath(layerOf(img).Digest))
		check(t, err)
		defer res.Body.Close()
		first := make([]byte, 1)
		if _, err := io.ReadFull(res.Body, first); err != nil || time.Since(began) > 6*time.Second {
			t.Errorf("the first byte came after %v, want 6 s at most: %v", time.Since(began), err)
		}
		check(t, layerOf(img).Content.Compare(io.MultiReader(bytes.NewReader(first), res.Body), 0, layerOf(img).Size))
		between(t, 100*s.line.Bytes.Load()/img.Size(), 0, 15)
	})
	bubble(t, "warm", func(t *testing.T) {
		o, centre, s := updating(t)
		makeLate(o, centre, 12*time.Second)
		s.line.Bytes.Store(0)
		s.warms(admin.WarmOrder{Images: []string{repo + ":1"}})
		between(t, 100*s.line.Bytes.Load()/img.Size(), 1, 15)
	})
	bubble(t, "several versions at an empty site wait for the first", func(t *testing.T) {
		o := origintest.New()
		s := siteOf(t, inBubble(t, o), 0)
		var names []string
		for i, version := range versions()[:3] {
			o.Put(repo, fmt.Sprint(i), version)
			names = append(names, fmt.Sprint(repo, ":", i))
		}
		s.warms(admin.WarmOrder{Images: names})
		between(t, 100*s.line.Bytes.Load()/(3*img.Size()), 33, 45)
	})
}

func TestDeltaIsMadeAhead(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "centre", func(t *testing.T) {
		o, centre, s := updating(t)
		arrives := func(img *origintest.Image) uint64 {
			o.Put(repo, "1", img)
			centre.pulls("1", img)
			time.Sleep(time.Minute)
			return centre.deltas().Made
		}
		if made := arrives(versions()[1]); made != 0 {
			t.Errorf("%d deltas were made before any site has used one, want none", made)
		}
		s.takes(o, "1", versions()[1])
		if made := arrives(versions()[2]); made != 2 {
			t.Errorf("%d deltas were made, want the site's and one ahead", made)
		}
		between(t, s.takes(o, "1", versions()[2]), 0, 10)
		if made := centre.deltas().Made; made != 2 {
			t.Errorf("%d deltas were made, want the site to use the one that was made ahead", made)
		}
	})
}

func TestLinkIsMeasuredAsItIsNow(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	large := origintest.Build(origintest.Spec{Layers: []origintest.Layer{{Size: 17 << 20, Form: origintest.Raw}}})
	fastSite := func(t *testing.T) (*origintest.Origin, *pool, site) {
		o, centre, s := updating(t)
		time.Sleep(time.Minute)
		s.line.Rate.Store(30e6)
		s.takesAs(o, "team/large", "1", large)
		time.Sleep(time.Minute)
		return o, centre, s
	}
	bubble(t, "it has become slow", func(t *testing.T) {
		o, _, s := fastSite(t)
		s.line.Rate.Store(slowRate)
		between(t, s.takes(o, "1", versions()[1]), 0, 35)
	})
	bubble(t, "it is remembered over a restart", func(t *testing.T) {
		o, centre, s := fastSite(t)
		s.close()
		s.open()
		s.line.Rate.Store(10e6) // too fast to be measured by this layer
		s.takes(o, "1", versions()[1])
		if centre.deltas().Made > 0 {
			t.Error("a delta was made for a link that was fast")
		}
	})
	bubble(t, "so is a slow one", func(t *testing.T) {
		o, _, s := updating(t)
		s.close()
		s.open()
		between(t, s.takes(o, "1", versions()[1]), 0, 5)
	})
}

func TestPurgeRemovesDeltas(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "both ends", func(t *testing.T) {
		o, centre, s := updating(t)
		s.takes(o, "2", versions()[1])
		delta := content.Sum(centre.get(deltaPath(versions()[1], versions()[0])).body)
		for _, w := range []*pool{centre, s.pool} {
			synctest.Wait()
			had := w.store.Holds(delta)
			w.purged(admin.PurgeOrder{Images: []string{repo + ":2"}})
			if has := w.store.Holds(delta); !had || has {
				t.Errorf("%s: the delta is stored before the purge: %t, and after it: %t", strings.TrimPrefix(w.url, "http://"), had, has)
			}
		}
	})
}
