package scenario

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const smallDiskLayer = 128 << 10

// smallDisk returns the flags of a server with room for about 32 layers.
func smallDisk() map[string][]string { return map[string][]string{"disk": {"4MiB"}} }

func putLayers(o *origintest.Origin, tag, layers int) *origintest.Image {
	layer := []origintest.Layer{{Size: smallDiskLayer, Form: origintest.Raw}}
	return o.PutImage(repo, fmt.Sprint(tag), origintest.Spec{Seed: uint64(tag), Layers: slices.Repeat(layer, layers)})
}

// fullOfPopularImages returns a server whose content outranks anything new. Its registry is so slow that each layer is committed, and
// can be evicted, before the next ones arrive.
func fullOfPopularImages(t *testing.T, o *origintest.Origin) (w *pool, popular []*origintest.Image) {
	w = inBubble(t, o, plan{flags: smallDisk()})
	for tag := 100; tag < 107; tag++ {
		img := putLayers(o, tag, 4)
		popular = append(popular, img)
		for range 8 {
			w.pulls(fmt.Sprint(tag), img)
			w.settled()
		}
	}
	o.When().Delay(time.Second)
	return w, popular
}

func isOnDisks(img *origintest.Image, members ...*pool) bool {
	for _, x := range slices.Concat(img.Manifests, img.Blobs) {
		if !slices.ContainsFunc(members, func(w *pool) bool { return w.store.Holds(x.Digest) }) {
			return false
		}
	}
	return true
}

func TestPinOnAFullDisk(t *testing.T) {
	testenv.Extended(t)
	bubble(t, "later layers do not evict earlier ones", func(t *testing.T) {
		o := origintest.New()
		w, _ := fullOfPopularImages(t, o)
		img := putLayers(o, 1, 16)
		ends, _ := w.warms(admin.WarmOrder{Images: []string{"app:1"}, Pin: true})
		ended(t, ends, app+":1", "fetched", "")
		if !isOnDisks(img, w) {
			t.Error("the pinned image is incomplete")
		}
	})
	bubble(t, "an image that cannot fit evicts nothing", func(t *testing.T) {
		o := origintest.New()
		w, popular := fullOfPopularImages(t, o)
		putLayers(o, 1, 33)
		ends, _ := w.warms(admin.WarmOrder{Images: []string{"app:1"}, Pin: true})
		ended(t, ends, app+":1", "failed", "raise disk")
		if slices.ContainsFunc(popular, func(img *origintest.Image) bool { return !isOnDisks(img, w) }) {
			t.Error("a popular image was evicted")
		}
		if n := w.store.Stats().PinnedBytes; n != 0 {
			t.Errorf("%d bytes remain exempt from eviction, want none", n)
		}
	})
	bubble(t, "as many images as fit are pinned", func(t *testing.T) {
		o := origintest.New()
		w, _ := fullOfPopularImages(t, o)
		for tag := range 3 {
			putLayers(o, tag, 14)
		}
		if _, sum := w.warms(admin.WarmOrder{Images: []string{"app:0", "app:1", "app:2"}, Pin: true}); sum.Fetched != 2 || sum.Failed != 1 {
			t.Errorf("%+v, want two of three pinned", sum)
		}
	})
}

// warmsAndReportsLosses warms n images at the first member, checks that it reports every incomplete one, and returns how many failed.
func warmsAndReportsLosses(t *testing.T, o *origintest.Origin, n int, members ...*pool) int {
	t.Helper()
	order := admin.WarmOrder{Referrers: "never"}
	var images []*origintest.Image
	for tag := range n {
		images = append(images, putLayers(o, tag, 4))
		order.Images = append(order.Images, fmt.Sprint(app, ":", tag))
	}
	ends, sum := members[0].warms(order)
	failed := 0
	for i, name := range order.Images {
		if ends[name].State == "failed" {
			failed++
		} else if !isOnDisks(images[i], members...) {
			t.Errorf("%s is incomplete, but was reported as %s", name, ends[name].State)
		}
	}
	if sum.Images != n || sum.Failed != failed || sum.Fetched+sum.Unchanged != n-failed {
		t.Errorf("%+v, want %d of %d failed", sum, failed, n)
	}
	return failed
}

func TestWarmReportsWhatItCouldNotKeep(t *testing.T) {
	testenv.Extended(t)
	check := func(t *testing.T, o *origintest.Origin, members ...*pool) {
		if failed := warmsAndReportsLosses(t, o, 3, members...); failed != 0 {
			t.Errorf("%d images failed, although all fit", failed)
		}
		if failed := warmsAndReportsLosses(t, o, 10*len(members), members...); failed == 0 {
			t.Error("no image failed, although they exceed the disks")
		}
	}
	bubble(t, "one server", func(t *testing.T) {
		o := origintest.New()
		o.When().Delay(time.Second)
		check(t, o, inBubble(t, o, plan{flags: smallDisk()}))
	})
	t.Run("cluster", func(t *testing.T) {
		testenv.Slow(t)
		t.Parallel()
		o := origintest.New()
		check(t, o, membersWith(t, o, 2, smallDisk(), "")...)
	})
}
