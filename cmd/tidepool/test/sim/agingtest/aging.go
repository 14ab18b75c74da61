// Package agingtest gives a server under test a past, because a cache in production is always full and months old. It sleeps through
// those months, so use it only in virtual time (testing/synctest).
package agingtest

import (
	"fmt"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const day = 24 * time.Hour

// Site is a registry, and a cache or cluster in front of it.
type Site struct {
	T       origintest.TB
	Origin  *origintest.Origin
	Budget  int64 // of all disks together
	Private bool  // the cache has credentials, and new repositories require them
	// Request sends a container runtime's request to the cache, and returns the status.
	Request func(method, path string) int

	published int
	days      int
	release   []Image
	builds    []Image // not deleted yet, the oldest first
}

// Image is a published image.
type Image struct {
	*origintest.Image
	Repo, Tag string
}

// Publish adds n images with new tags to a repository. Each has one layer that takes a percentage of the budget.
func (s *Site) Publish(repo string, n int, percent float64) (images []Image) {
	if s.Private {
		s.Origin.Private(repo)
	}
	for range n {
		s.published++
		tag := fmt.Sprint("b", s.published)
		layer := origintest.Layer{Size: int64(float64(s.Budget) * percent / 100), Form: origintest.Raw}
		spec := origintest.Spec{Seed: 1<<20 + uint64(s.published), Layers: []origintest.Layer{layer}}
		images = append(images, Image{s.Origin.PutImage(repo, tag, spec), repo, tag})
	}
	return images
}

// TryPull has a new node pull each image, one a second, and returns how many it got.
func (s *Site) TryPull(images ...Image) (pulled int) {
	for _, x := range images {
		base := "/v2/" + x.Repo
		ok := s.Request(http.MethodHead, base+"/manifests/"+x.Tag) == http.StatusOK &&
			s.Request(http.MethodGet, base+"/manifests/"+x.Top.Digest.String()) == http.StatusOK
		for _, blob := range x.Blobs {
			ok = ok && s.Request(http.MethodGet, base+"/blobs/"+blob.Digest.String()) == http.StatusOK
		}
		if ok {
			pulled++
		}
		time.Sleep(time.Second)
	}
	return pulled
}

// Pull is TryPull for pulls that have to succeed.
func (s *Site) Pull(images ...Image) {
	s.T.Helper()
	if n := s.TryPull(images...); n != len(images) {
		s.T.Fatalf("%d images of %s could be pulled, want all %d", n, images[0].Repo, len(images))
	}
}

// Age lets some days pass. On each, CI pulls two new builds once, and nodes pull this week's release. The registry deletes builds after
// three days. The disks are full after ten days.
func (s *Site) Age(days int) {
	s.T.Helper()
	const buildsPerDay = 2
	for range days {
		if s.days%7 == 0 {
			s.release = s.Publish("history/release", 3, 5)
		}
		s.days++
		builds := s.Publish("history/ci", buildsPerDay, 4)
		s.Pull(builds...)
		s.Pull(s.release...)
		for s.builds = append(s.builds, builds...); len(s.builds) > 3*buildsPerDay; s.builds = s.builds[1:] {
			s.Origin.Untag(s.builds[0].Repo, s.builds[0].Tag)
			s.Origin.Delete(s.builds[0].Repo, s.builds[0].Top.Digest)
		}
		time.Sleep(day)
	}
}

// HitRate pulls images for some rounds, and returns the percentage of their bytes that the registry did not have to send.
func (s *Site) HitRate(rounds int, images ...Image) int {
	s.T.Helper()
	before := s.Origin.Bytes(origintest.Blob)
	var requested int64
	for range rounds {
		s.Pull(images...)
		for _, x := range images {
			requested += x.Size()
		}
	}
	return int(100 * (requested - s.Origin.Bytes(origintest.Blob) + before) / requested)
}
