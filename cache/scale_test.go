package cache

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// manyImages is a cache in which each repository has one image. All images share the base layer.
type manyImages struct {
	*Cache
	registry *fakeRegistry
	base     Digest
	images   []Digest
	tags     []PurgeScope
}

func pullManyImages(t *testing.T, n int) manyImages {
	m := manyImages{registry: newFakeRegistry()}
	m.Cache = open(t, m.registry, Options{ScrubRate: -1})
	base := []byte("the base layer")
	for i := range n {
		repo := fmt.Sprint("app", i)
		layer := m.registry.addBlob("docker.io", repo, base)
		image := imageOf(repo, layer)
		tag := m.registry.addTag("docker.io", repo, "1", image)
		m.registry.addContent("docker.io", repo, Sum(image), bytes.NewReader(image))
		_, _, tagErr := pull(t.Context(), m.Cache, tag, image)
		if _, _, err := pull(t.Context(), m.Cache, layer, base); err != nil || tagErr != nil {
			t.Fatal(tagErr, err)
		}
		m.base, m.images = layer.Digest, append(m.images, Sum(image))
		m.tags = append(m.tags, PurgeScope{Ref: tag, UpTo: time.Now().Add(time.Minute)})
	}
	m.store.Metadata.Flush()
	return m
}

func TestPurgeOfTenTimesTheImagesIsNotQuadratic(t *testing.T) {
	testenv.Slow(t)
	allocations := func(n int) float64 { // each record that is read costs some
		m := pullManyImages(t, n)
		return testing.AllocsPerRun(3, func() {
			if all, err := m.PurgeAll(t.Context(), m.tags[:n/2], true); err != nil || all[n/2-1].Names != 1 {
				t.Errorf("got %v and %v, want a tag in each result", all, err)
			}
		})
	}
	if few, many := allocations(20), allocations(200); many > 20*few {
		t.Errorf("got %v allocations with 20 images and %v with 200, want at most 20 times as many", few, many)
	}
}

func TestPurgeOfManyImagesDeletesWhatOnlyTheyShare(t *testing.T) {
	m := pullManyImages(t, 4)
	if _, err := m.PurgeAll(t.Context(), m.tags[:3], false); err != nil || !m.Holds(m.base) || !m.Holds(m.images[3]) || m.Holds(m.images[2]) {
		t.Errorf("got the error %v; want only the last image and the base layer to stay", err)
	}
	m = pullManyImages(t, 4)
	for _, dry := range []bool{true, false} {
		all, err := m.PurgeAll(t.Context(), m.tags, dry)
		if err != nil || all[0].Objects != 2 || all[3].Objects != 1 || len(all[3].Digests) != 2 || m.Holds(m.base) != dry {
			t.Errorf("dry: %t: got %+v and %v; want the base layer to go from all repositories, and to count in the first", dry, all, err)
		}
	}
}

func TestPinnedImageDoesNotStopThePurgeOfOthers(t *testing.T) {
	m := pullManyImages(t, 2)
	if err := m.Pin(t.Context(), Pin{Ref: m.tags[0].Ref, Owner: "operator"}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.PurgeAll(t.Context(), m.tags, false); !errors.Is(err, ErrPinned) || !m.Holds(m.images[0]) || m.Holds(m.images[1]) {
		t.Errorf("got the error %v; want ErrPinned, and only the pinned image to stay", err)
	}
}

func TestListingImagesAfterARecallWritesNothing(t *testing.T) {
	m := pullManyImages(t, 3)
	if _, err := m.AddRecalls(Recall{Digest: m.images[0].String(), At: time.Now(), Blobs: []string{m.base.String()}}); err != nil {
		t.Fatal(err)
	}
	before, served := m.store.Metadata.Changes(), 0
	m.Images(t.Context(), func(Ref) bool { return true }, func(i Image) bool {
		if i.Err == nil {
			served++
		}
		return true
	})
	if changes := m.store.Metadata.Changes() - before; changes != 0 || served != 2 {
		t.Errorf("got %d changed records and %d images that are served, want none and 2", changes, served)
	}
}

func TestCachedMissesAreForgottenByRepository(t *testing.T) {
	m := pullManyImages(t, 2)
	requestsForMissing := func(scope PurgeScope) int {
		gets, heads := m.registry.requestCounts()
		if _, err := m.Open(t.Context(), scope.Ref.Tagged("missing"), Whole); !errors.Is(err, ErrNotFound) {
			t.Errorf("got %v, want ErrNotFound", err)
		}
		getsNow, headsNow := m.registry.requestCounts()
		return getsNow + headsNow - gets - heads
	}
	requestsForMissing(m.tags[0])
	requestsForMissing(m.tags[1])
	m.fetcher.ForgetMissing(m.tags[0].Ref.Repository())
	if own, other := requestsForMissing(m.tags[0]), requestsForMissing(m.tags[1]); own == 0 || other > 0 {
		t.Errorf("got %d requests for that repository and %d for another, want some and none", own, other)
	}
}
