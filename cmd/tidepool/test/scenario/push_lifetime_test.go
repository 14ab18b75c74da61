package scenario

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const day = 24 * time.Hour

// sign pushes a signature of an image as cosign does, and returns its tag.
func (w *pool) sign(name string, image []byte, ending, text string) string {
	w.t.Helper()
	tag := "sha256-" + content.Sum(image).Hex() + ending
	w.image(name, tag, text)
	return tag
}

// attach pushes a manifest that refers to an image, and returns it.
func (w *pool) attach(name string, image []byte, text string) []byte {
	w.t.Helper()
	w.blob(name, []byte("{}"))
	w.blob(name, []byte(text))
	m := manifestOf(desc{"subject": descOf(imageType, image)}, []byte(text))
	w.manifest(name, content.Sum(m).String(), m).is(w.t, 201)
	return m
}

func (w *pool) tags(name string) string {
	w.t.Helper()
	_, list, _ := strings.Cut(string(w.get("/v2/"+name+"/tags/list").body), `"tags":`)
	return strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(list), "}"))
}

// TestSignaturesBelongToTheirImage checks that signatures and what else belongs to an image stay as long as it has a tag, and go
// with it, whoever deletes it.
func TestSignaturesBelongToTheirImage(t *testing.T) {
	bubble(t, "rules keep images and not their signatures", func(t *testing.T) {
		w := hosting(t, "push: {rules: [{on: apps.test/**, newest: 2, keep: 1h}]}\n")
		var images [][]byte
		var signatures []string
		for i := range 3 {
			images = append(images, w.image("a", fmt.Sprintf("1.%d", i), fmt.Sprint("layer", i)))
			for _, ending := range []string{".sig", ".att", ".sbom", ""} {
				signatures = append(signatures, w.sign("a", images[i], ending, fmt.Sprint(ending, i)))
			}
			time.Sleep(2 * time.Minute) // longer than the server keeps an idle connection
		}
		foreign := w.sign("a", []byte("an image elsewhere"), ".sig", "foreign")
		time.Sleep(3 * day)
		if got := w.tags("a"); strings.Contains(got, `"1.0"`) || !strings.Contains(got, `"1.1"`) || !strings.Contains(got, `"1.2"`) {
			t.Errorf("tags %s", got)
		}
		w.has("a/manifests/"+content.Sum(images[0]).String(), nil)
		for i, tag := range signatures {
			if is := strings.Contains(w.tags("a"), `"`+tag+`"`); is != (i >= 4) {
				t.Errorf("%s of image %d is listed: %v", tag, i/4, is)
			}
		}
		if !strings.Contains(w.tags("a"), foreign) {
			t.Error("the signature of an image that was never pushed here is gone")
		}
	})
	bubble(t, "deleting by tag and by digest", func(t *testing.T) {
		w := hosting(t, "")
		for _, reference := range []string{"1", ""} {
			image := w.image("a", "1", "layer")
			sbom := w.attach("a", image, "sbom")
			signed := w.attach("a", sbom, "signature of the SBOM")
			tag := w.sign("a", image, ".sig", "signature")
			if reference == "" {
				reference = content.Sum(image).String()
			}
			w.send("DELETE", "/v2/a/manifests/"+reference, nil).is(t, 202)
			time.Sleep(2 * day)
			for _, m := range []string{content.Sum(sbom).String(), content.Sum(signed).String(), tag} {
				w.has("a/manifests/"+m, nil)
			}
			w.has("a/blobs/"+content.Sum([]byte("sbom")).String(), nil)
		}
	})
	bubble(t, "immutable images get more signatures", func(t *testing.T) {
		w := hosting(t, "push: {rules: [{on: apps.test/**, immutable: true}]}\n")
		image := w.image("a", "1", "layer")
		tag := w.sign("a", image, ".sig", "first")
		w.sign("a", image, ".sig", "first and second")
		w.send("DELETE", "/v2/a/manifests/"+tag, nil).refuses(t, 403, "DENIED")
		other := w.sign("a", []byte("an image elsewhere"), ".sig", "other")
		w.send("DELETE", "/v2/a/manifests/"+other, nil).is(t, 202)
	})
}

// TestReplacedImageStays checks how long an image can be pulled by its digest after its tag was pushed again: for its period, and as long
// as somebody pulls it. After it was deleted, pulls do not keep it.
func TestReplacedImageStays(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for file, stays := range map[string]time.Duration{
		"push: {replaced: 30d}\n": 30 * day, "push: {untagged: 2d}\n": 2 * day, "push: {untagged: 2d, replaced: 9d}\n": 9 * day,
	} {
		bubble(t, file, func(t *testing.T) {
			w := hosting(t, file)
			pulled, forgotten := w.image("a", "latest", "pulled"), w.image("b", "latest", "forgotten")
			w.image("a", "latest", "new")
			w.image("b", "latest", "new")
			for range 8 {
				time.Sleep(stays / 4)
				w.has("a/manifests/"+content.Sum(pulled).String(), pulled)
			}
			w.has("b/manifests/"+content.Sum(forgotten).String(), nil)
			time.Sleep(stays*5/4 + time.Hour)
			w.has("a/manifests/"+content.Sum(pulled).String(), nil)
		})
	}
	bubble(t, "deleted", func(t *testing.T) {
		w := hosting(t, "")
		image := w.image("a", "1", "layer")
		w.send("DELETE", "/v2/a/manifests/1", nil).is(t, 202)
		for range 4 {
			w.get("/v2/a/manifests/" + content.Sum(image).String())
			time.Sleep(8 * time.Hour)
		}
		w.has("a/manifests/"+content.Sum(image).String(), nil)
	})
}

// TestDeletedImagesMakeRoom checks that a push takes the space of deleted images, before that of a tag's former image, and never that of
// a blob that waits for its manifest. A purge can delete them too.
func TestDeletedImagesMakeRoom(t *testing.T) {
	testenv.Slow(t)
	const mib = 1 << 20
	layer := func(i int) string { return strings.Repeat(fmt.Sprint(i), 2*mib) }
	start := func(t *testing.T) (w *pool, waiting string) {
		w = inBubble(t, origintest.New(), plan{file: "access: {open: true}", flags: map[string][]string{"hosted": {apps}, "default-upstream": {apps}, "disk": {"20MiB"}}})
		w.image("kept", "latest", layer(1))
		w.image("kept", "latest", layer(2))
		waiting = w.blob("kept", []byte(layer(3))).String()
		for i := 4; i < 9; i++ {
			w.image("old", fmt.Sprint(i), layer(i))
		}
		for i := 4; i < 9; i++ {
			w.send("DELETE", fmt.Sprint("/v2/old/manifests/", i), nil).is(t, 202)
		}
		if d := w.status(t).Disk; d.Deleted < 10*mib || d.Replaced < 2*mib || d.Deleted+d.Replaced > *d.Pinned {
			t.Errorf("status: %d bytes deleted, %d replaced, %d pinned", d.Deleted, d.Replaced, *d.Pinned)
		}
		return w, waiting
	}
	bubble(t, "push", func(t *testing.T) {
		w, waiting := start(t)
		for i := 10; i < 14; i++ {
			w.image("new", fmt.Sprint(i), layer(i)[:2*mib])
		}
		w.has("kept/blobs/"+waiting, []byte(layer(3)))
		w.has("kept/blobs/"+content.Sum([]byte(layer(1))).String(), []byte(layer(1)))
	})
	bubble(t, "purge", func(t *testing.T) {
		w, waiting := start(t)
		old := cache.Ref{Registry: apps, Repo: "old", Kind: cache.KindManifest}
		for _, dry := range []bool{true, false} {
			if p, err := w.store.Purge(t.Context(), old, time.Now(), dry); err != nil || p.Bytes < 10*mib {
				t.Errorf("dry %v: %d bytes, %v", dry, p.Bytes, err)
			}
		}
		if n := w.store.Stats().PinnedBytes; n > 7*mib {
			t.Errorf("%d bytes are still pinned", n)
		}
		w.has("kept/blobs/"+waiting, []byte(layer(3)))
		kept := old
		kept.Repo = "kept"
		if _, err := w.store.Purge(t.Context(), kept, time.Now(), false); !errors.Is(err, cache.ErrPinned) {
			t.Errorf("pushed images are purged: %v", err)
		}
	})
}

// TestManyUploads checks that finished uploads do not count, and that a client with many unfinished ones does not stop others.
func TestManyUploads(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	bubble(t, "finished", func(t *testing.T) {
		w := hosting(t, "")
		for i := range 2500 {
			u, err := w.store.StartUploadOf("ci", cache.Ref{Registry: apps, Repo: "a"}, "")
			if err == nil {
				text := fmt.Sprint(i)
				err = u.Finish(t.Context(), strings.NewReader(text), 0, content.Sum([]byte(text)), func() {})
			}
			if err != nil {
				t.Fatalf("after %d: %v", i, err)
			}
		}
	})
	bubble(t, "unfinished", func(t *testing.T) {
		w := hosting(t, "")
		begin := func(client string) error {
			_, err := w.store.StartUploadOf(client, cache.Ref{Registry: apps, Repo: "a"}, "")
			return err
		}
		var last error
		for n := 0; last == nil && n < 3000; n++ {
			last = begin("one")
		}
		if last == nil || !strings.Contains(last.Error(), "you have 2000 unfinished uploads") {
			t.Errorf("the client gets %v", last)
		}
		if err := begin("another"); err != nil {
			t.Errorf("another client gets %v", err)
		}
		time.Sleep(11 * time.Minute)
		if err := begin("one"); err != nil {
			t.Errorf("empty uploads stay: %v", err)
		}
	})
}
