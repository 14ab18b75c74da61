package scenario

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// scannedConfig returns a configuration in which bob is the scanner, and ann pushes to a registry of her own.
func scannedConfig(t *testing.T) string {
	dir := t.TempDir()
	new(ruled).accounts(t, dir)
	return strings.ReplaceAll(`
upstreams: {docker.io: {push: true}, apps.corp: {type: hosted}}
access:
  htpasswd: DIR/users
  rules: [{who: anyone, may: [pull, admin]}, {who: "user:bob", may: push}, {who: "user:ann", may: push, on: "apps.corp/**"}]
admit:
  rules:
    - {on: "docker.io/other/**", age: forever, if_none: refuse, except: ["user:eve"]}
    - {on: "docker.io/**", age: forever, if_none: refuse, except: ["user:bob"]}
`, "DIR", dir)
}

var twoPlatforms = []string{"linux/amd64", "linux/arm64"}

// partsOf returns the paths of an image's blobs, and then of its manifests.
func partsOf(image *origintest.Image) (paths []string) {
	for _, b := range image.Blobs {
		paths = append(paths, blobPath(b.Digest))
	}
	for _, m := range image.Manifests {
		paths = append(paths, digestPath(m.Digest))
	}
	return paths
}

// scans pulls all of an image as the scanner. It asks twice, so that the answers are those that are used again.
func (w *pool) scans(image *origintest.Image) {
	w.t.Helper()
	paths := partsOf(image)
	slices.Reverse(paths)
	for _, path := range append([]string{digestPath(image.Top.Digest)}, paths...) {
		for _, method := range []string{http.MethodGet, http.MethodGet, http.MethodHead} {
			a := w.do(method, path, as("bob")...)
			a.is(w.t, http.StatusOK)
			a.has(w.t, "Cache-Control", "no-store")
		}
	}
}

// withholds checks that nobody but the scanner gets a part of an image.
func (w *pool) withholds(image *origintest.Image) {
	w.t.Helper()
	for _, path := range append(partsOf(image), digestPath(image.Top.Digest)) {
		for _, client := range [][]string{nil, as("ann"), as("eve")} {
			if a := w.get(path, client...); a.status != http.StatusForbidden {
				w.t.Errorf("%s: %v", path, a)
			}
		}
	}
}

func (w *pool) admitsDigest(image *origintest.Image) {
	w.t.Helper()
	w.order("POST", "/api/v1/admit", `{"image":"app@`+image.Top.Digest.String()+`","because":"scanned"}`).is(w.t, http.StatusOK)
}

// TestScannerGetsWhatIsHeldBack checks that one login gets a new image, and that others get nothing of it until it is admitted.
func TestScannerGetsWhatIsHeldBack(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		first := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms})
		o.PutImage("other/app", "1", origintest.Spec{Seed: 9})
		w := inBubble(t, o, plan{file: scannedConfig(t)})
		w.scans(first) // before anybody has asked for its tag
		w.withholds(first)
		w.get(at("other/app", "1"), as("bob")...).is(t, http.StatusForbidden)
		for range 3 {
			w.get(manifestPath("1"), as("bob")...).brings(t, first.Top.Content)
			w.get(manifestPath("1"), as("bob")...).brings(t, first.Top.Content)
			w.isRefused(t, "not approved here", manifestPath("1"))
		}
		layer := first.Blobs[0].Digest.String()
		w.send(http.MethodPost, "/v2/apps.corp/a/blobs/uploads/?from=docker.io/"+repo+"&mount="+layer, nil, as("ann")...).is(t, http.StatusAccepted)
		w.get("/v2/apps.corp/a/blobs/"+layer).is(t, http.StatusNotFound)
		w.admitsDigest(first)
		w.pulls("1", first)

		next := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms, Seed: 1})
		time.Sleep(time.Hour)
		w.head(manifestPath("1"))
		time.Sleep(time.Minute)
		for range 3 {
			w.pulls("1", first)
			a := w.get(manifestPath("1"), as("bob")...)
			a.brings(t, next.Top.Content)
			a.has(t, "Warning", "")
			w.scans(next)
			w.withholds(next)
		}
		w.close()
		w.open()
		w.withholds(next)
		w.recall("app", next.Top.Digest.String(), "")
		w.get(digestPath(next.Top.Digest), as("bob")...).is(t, http.StatusForbidden)
	})
}

// TestScannerInCluster checks the same at members that have not seen the image's manifests, and at those that do not own its tag.
func TestScannerInCluster(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	o := origintest.New()
	first := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms})
	all := membersOf(t, o, 3, scannedConfig(t)+"tags: [{match: '**', fresh: 0s}]\n")
	tag := content.Ref{Registry: "docker.io", Repo: repo, Kind: content.KindManifest, Tag: "1"}
	all[0].isRefused(t, "not approved here", manifestPath("1"))
	all[0].scans(first)
	for _, w := range all {
		w.withholds(first)
	}
	all[1].admitsDigest(first)
	for _, w := range all {
		w.pulls("1", first)
	}

	next := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms, Seed: 1})
	for _, w := range all {
		w.get(manifestPath("1"), as("bob")...).brings(t, next.Top.Content)
		w.scans(next)
	}
	for _, w := range all {
		w.get(manifestPath("1")).brings(t, first.Top.Content)
		w.withholds(next)
		if w.store.Admits(tag.At(next.Top.Digest)) {
			t.Errorf("%s tells others that it serves the image", w.cluster.Name)
		}
	}
}
