package scenario

import (
	"bytes"
	"io/fs"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// blobFile returns the file of a stored blob.
func blobFile(t *testing.T, dir string, d content.Digest) (file string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, d.Hex()[8:]) {
			file = path
		}
		return err
	})
	if err != nil || file == "" {
		t.Fatalf("%s is not stored: %v", d, err)
	}
	return file
}

func removeBlob(t *testing.T, dir string, d content.Digest) {
	t.Helper()
	if err := os.Remove(blobFile(t, dir, d)); err != nil {
		t.Fatal(err)
	}
}

// behindPeer returns a site that has the first version. Its upstream passes on the centre's answers, but has its own for deltas.
func behindPeer(t *testing.T, deltas http.HandlerFunc, adjust ...func(*plan)) (*origintest.Origin, site) {
	t.Helper()
	o := origintest.New()
	centre := inBubble(t, o, plan{file: neverFresh})
	target, _ := url.Parse(centre.url)
	others := httputil.NewSingleHostReverseProxy(target)
	others.Transport = centre.client.Transport
	l, err := centre.plan.net.Listen("peer.test:80")
	if err != nil {
		t.Fatal(err)
	}
	peer := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/delta") {
			deltas(w, r)
		} else {
			others.ServeHTTP(w, r)
		}
	})}
	go func() { _ = peer.Serve(l) }()
	t.Cleanup(func() { _ = peer.Close() })
	s := siteOf(t, centre, 0, append(adjust, func(p *plan) { p.registries["docker.io"] = "http://peer.test" })...)
	s.takes(o, "1", versions()[0])
	return o, s
}

// deltaTo returns the delta from the first version to a layer, which it calls by a digest.
func deltaTo(t *testing.T, layer []byte, d content.Digest) []byte {
	t.Helper()
	var delta bytes.Buffer
	old := []cache.DeltaLayer{{ReaderAt: layerOf(versions()[0]).Content, Size: layerOf(versions()[0]).Size}}
	if err := new(cache.DeltaCodec).Make(t.Context(), &delta, bytes.NewReader(layer), cache.DeltaTarget{Digest: d, Size: int64(len(layer))}, old); err != nil {
		t.Fatal(err)
	}
	return delta.Bytes()
}

// damageFirstBlock flips a bit so that a delta yields none of its layer, because a site keeps the blocks that precede the damage. Which bit
// does that depends on the Go release that compressed the layer.
func damageFirstBlock(t *testing.T, delta []byte, layer origintest.Item) []byte {
	t.Helper()
	old := []cache.DeltaLayer{{ReaderAt: layerOf(versions()[0]).Content, Size: layerOf(versions()[0]).Size}}
	for i := len(delta) / 2; i > 0; i = i * 9 / 10 {
		damaged := slices.Clone(delta)
		damaged[i] ^= 1
		var rebuilt bytes.Buffer
		err := new(cache.DeltaCodec).Apply(t.Context(), &rebuilt, bytes.NewReader(damaged), cache.DeltaTarget{Digest: layer.Digest, Size: layer.Size}, old)
		t.Logf("with byte %d of %d damaged, the delta yields %d of %d bytes: %v", i, len(delta), rebuilt.Len(), layer.Size, err)
		if err != nil && rebuilt.Len() == 0 {
			return damaged
		}
	}
	t.Fatal("every damaged delta yields a part of its layer, want one that yields nothing")
	return nil
}

// sends answers with bytes, and with the digest of others.
func sends(data, named []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Docker-Content-Digest", content.Sum(named).String())
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
	}
}

func TestHostilePeer(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	layer, other := layerOf(versions()[1]), layerOf(versions()[2])
	good, ofOther := deltaTo(t, layer.Content.Bytes(), layer.Digest), deltaTo(t, other.Content.Bytes(), other.Digest)
	flipped := damageFirstBlock(t, good, layer)
	half := good[:len(good)/2]
	huge := make([]byte, 10<<20)
	afterHead := func(get http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			map[string]http.HandlerFunc{http.MethodHead: sends(good, good), http.MethodGet: get}[r.Method](w, r)
		}
	}
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	for name, deltas := range map[string]http.HandlerFunc{
		"damaged on the way":       sends(flipped, good),
		"damaged, with its digest": sends(flipped, flipped),
		"cut off":                  sends(half, half),
		"that of another layer":    sends(ofOther, ofOther),
		"larger than the layer":    sends(huge, huge),
		"no digest":                status(http.StatusOK),
		"never made":               status(http.StatusAccepted),
		"an error":                 status(http.StatusInternalServerError),
		"a gateway's error":        status(http.StatusBadGateway),
		"silent":                   func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"found, then an error":     afterHead(status(http.StatusInternalServerError)),
		"found, then another one":  afterHead(sends(ofOther, ofOther)),
		"found, then a hang-up":    afterHead(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }),
	} {
		bubble(t, name, func(t *testing.T) { // no request of the client fails
			o, s := behindPeer(t, deltas)
			between(t, s.takes(o, "1", versions()[1]), 100, 105)
		})
	}
	bubble(t, "forged with matching checksums", func(t *testing.T) {
		wrong := slices.Clone(layer.Content.Bytes())
		wrong[4]++ // the time in the gzip header
		forged := deltaTo(t, wrong, layer.Digest)
		o, s := behindPeer(t, sends(forged, forged))
		o.Put(repo, "1", versions()[1])
		s.get(manifestPath("1")).is(t, http.StatusOK)
		if a := s.get(blobPath(layer.Digest)); a.err == nil && a.status == http.StatusOK {
			t.Errorf("the wrong layer looks complete: %v", a)
		}
		between(t, s.takes(o, "1", versions()[1]), 100, 105)
	})
}

func TestDamagedOldLayer(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "at the site", func(t *testing.T) {
		o, _, s := updating(t)
		s.close()
		old := layerOf(versions()[0])
		damaged := slices.Clone(old.Content.Bytes())
		damaged[400_000] ^= 1
		if err := os.WriteFile(blobFile(t, s.plan.dir, old.Digest), damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		s.open()
		between(t, s.takes(o, "1", versions()[1]), 60, 100) // the first 256 KiB came from the delta
		if n := s.deltas(); n.Failed != 1 {
			t.Errorf("%+v", n)
		}
	})
}

// A delta of a third of its layer is fetched once, although the line is cut and both ends restart.
func TestDeltaIsContinued(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	img := origintest.ImageOf(slices.Concat(layerOf(versions()[1]).Content.Bytes(), origintest.LayerVersion(3, 0, 1<<20)))
	bubble(t, "20 clients", func(t *testing.T) {
		o, centre, s := updating(t)
		o.Put(repo, "1", img)
		size := int64(len(centre.get(deltaPath(img, versions()[0]) + "&wait=1").body))
		s.line.Bytes.Store(0)
		s.line.Rate.Store(slowRate / 10)
		var clients sync.WaitGroup
		client, base := s.newClient(), s.url
		defer client.CloseIdleConnections()
		for range 20 {
			clients.Go(func() { pullsInTheEnd(t, &pool{t: t, url: base, client: client}, img) })
		}
		for _, fault := range []func(){s.line.Cut, s.line.Cut, restart(centre), s.line.Cut, restart(s.pool), s.line.Cut, s.line.Cut} {
			time.Sleep(3 * time.Second)
			fault()
		}
		if n := s.deltas(); n.Applied > 0 {
			t.Errorf("it was complete before the last fault: %+v", n)
		}
		clients.Wait()
		if got := s.line.Bytes.Load(); got > size*3/2 || size > img.Size()*2/5 {
			t.Errorf("%d bytes on the line for a delta of %d and an image of %d", got, size, img.Size())
		}
	})
}

// Members and clients give up a download that sends nothing for long.
func TestClientIsNotLeftInSilence(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	layer := layerOf(versions()[1])
	good := deltaTo(t, layer.Content.Bytes(), layer.Digest)
	bubble(t, "the delta takes 12 seconds", func(t *testing.T) {
		o, s := behindPeer(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				time.Sleep(12 * time.Second)
			}
			sends(good, good)(w, r)
		})
		between(t, s.takes(o, "1", versions()[1]), 5, 15)
		if n := o.Count(origintest.Of(layer.Digest)); n == 0 || s.deltas().Applied != 1 {
			t.Errorf("no byte of the layer was requested meanwhile: %+v", s.deltas())
		}
	})
}

// Behind a caching proxy, a client gets no byte while the delta is made. containerd waits 30 seconds for a header, and five minutes for a byte.
func TestWaitForDeltaBehindCachingProxyKeepsContainerd(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "the delta never comes", func(t *testing.T) {
		o, s := behindPeer(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Tidepool-Delta-Size", "0") // the proxy has turned a HEAD request into a GET
			w.WriteHeader(http.StatusAccepted)
		}, withFile("deltas: {fetch: wait}\n"))
		img := versions()[1]
		o.Put(repo, "1", img)
		s.get(manifestPath("1")).is(t, http.StatusOK)
		began := time.Now()
		res, err := s.ask(t.Context(), http.MethodGet, blobPath(layerOf(img).Digest))
		check(t, err)
		defer res.Body.Close()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the header came after %v, want 2 s at most", took)
		}
		check(t, layerOf(img).Content.Compare(res.Body, 0, layerOf(img).Size))
		if took := time.Since(began); took < 3*time.Minute || took >= 5*time.Minute {
			t.Errorf("the layer came after %v, want a wait for the delta of three to five minutes", took)
		}
	})
}

// restart returns a function that stops a server without waiting for its clients, and starts it again.
func restart(w *pool) func() {
	return func() {
		w.plan.net.HangUp(w.Addr.String())
		w.down = true
		_ = w.Stop(w.t.Context()) // its listener is closed already
		w.open()
	}
}

// pullsInTheEnd pulls tag 1, and tries again as clients do.
func pullsInTheEnd(t *testing.T, w *pool, img *origintest.Image) {
	err := w.pull("1", img)
	for tries := 0; err != nil && tries < 20; tries++ {
		time.Sleep(time.Second)
		err = w.pull("1", img)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestDeltasOfPrivateImages(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	old, img := versions()[0], versions()[1]
	registry := func() *origintest.Origin {
		o := origintest.New()
		o.RequireBasic()
		o.Private(repo, "team/secret")
		o.Account("alice", "pass of alice", repo, "team/secret")
		o.Account("bob", "pass of bob", "other")
		o.Put(repo, "1", old)
		o.Put(repo, "2", img)
		return o
	}
	with := func(url, access string) func(*plan) {
		return func(p *plan) {
			p.registries = map[string]string{}
			p.file = "upstreams:\n  docker.io: {endpoints: ['" + url + "'], cleartext_login: true, " + access + "}\n"
		}
	}
	centreWith := func(t *testing.T, o *origintest.Origin, access string) *pool {
		var p plan
		with("http://hub.test", access)(&p)
		return inBubble(t, o, p)
	}
	bubble(t, "clients' own logins", func(t *testing.T) {
		o := registry()
		centre := centreWith(t, o, "access: caller")
		s := siteOf(t, centre, 0, with(centre.url, "access: caller"))
		for i, version := range []*origintest.Image{old, img} {
			s.get(manifestPath(string(rune('1'+i))), as("alice")...).is(t, http.StatusOK)
			s.get(blobPath(layerOf(version).Digest), as("alice")...).brings(t, layerOf(version).Content)
			time.Sleep(time.Duration(1-i) * 25 * time.Hour) // between them, longer than a permission lasts
		}
		if n := s.deltas(); n.Applied != 1 {
			t.Errorf("%+v", n)
		}
		for _, who := range []string{"bob", ""} {
			if a := centre.get(deltaPath(img, old), as(who)...); a.status != centre.get(blobPath(layerOf(img).Digest), as(who)...).status || a.status < 400 {
				t.Errorf("%q gets %v", who, a)
			}
		}
	})
	bubble(t, "a refusal tells nothing", func(t *testing.T) {
		o := registry()
		hidden, unknown := versions()[2], versions()[3]
		o.Put("team/secret", "1", hidden)
		centre := centreWith(t, o, "access: caller")
		centre.get("/v2/team/secret/blobs/"+layerOf(hidden).Digest.String(), as("alice")...).brings(t, layerOf(hidden).Content)
		a, b := centre.get(deltaPath(img, hidden)+"&wait=1", as("alice")...), centre.get(deltaPath(img, unknown)+"&wait=1", as("alice")...)
		alike := b.status == a.status && bytes.Equal(a.body, b.body) && a.header.Get("Cache-Status") == b.header.Get("Cache-Status")
		if a.status != http.StatusNotFound || !alike {
			t.Errorf("stored for another repository: %v %s; not known: %v %s", a, a.body, b, b.body)
		}
	})
	bubble(t, "a permission is asked for again after a day", func(t *testing.T) {
		o := registry()
		password := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(password, []byte("pass of alice"), 0o600); err != nil {
			t.Fatal(err)
		}
		centre := centreWith(t, o, "credentials: [{username: alice, password_file: '"+password+"'}]")
		centre.get(deltaPath(img, old)+"&wait=1").is(t, http.StatusOK)
		o.When(origintest.Repo(repo)).Status(http.StatusForbidden)
		centre.get(deltaPath(img, old)).is(t, http.StatusOK)
		time.Sleep(25 * time.Hour)
		centre.get(deltaPath(img, old)).is(t, http.StatusForbidden)
	})
}
