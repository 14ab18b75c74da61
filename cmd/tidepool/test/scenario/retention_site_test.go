package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/retention"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// hostingSite is a registry on one server's disk, in a bucket, or on three members with two replicas. Requests go to each member in turn.
type hostingSite struct {
	*fleet
	turn int
}

const (
	onDisk    = "disk"
	inBucket  = "bucket"
	inCluster = "cluster"

	ciRepo = apps + "/app"
)

var hostingSites = []string{onDisk, inBucket, inCluster}

func startHostingSite(t *testing.T, kind string, setup fleetSetup) *hostingSite {
	s, members := new(hostingSite), 1
	switch kind {
	case inBucket:
		setup.hasBucket = true
	case inCluster:
		members, setup.replicas = 3, 2
	}
	s.fleet = startFleet(t, origintest.New(), members, setup)
	return s
}

// onHostingSites runs a test on each kind of site, with the keys of the section push. Every test of retention uses it, or says why not.
func onHostingSites(t *testing.T, push string, test func(*testing.T, *hostingSite)) {
	t.Helper()
	for _, kind := range hostingSites {
		bubble(t, kind, func(t *testing.T) { test(t, startHostingSite(t, kind, fleetSetup{push: push})) })
	}
}

func (s *hostingSite) next() *pool {
	s.turn++
	return s.members[s.turn%len(s.members)]
}

func (s *hostingSite) reconfigure(old, replacement string) {
	for _, w := range s.members {
		w.reconfigure(old, replacement)
	}
}

func digestOfManifest(manifest []byte) string { return content.Sum(manifest).String() }

// pushIndex pushes an index of some images to a tag, or by its digest.
func (s *hostingSite) pushIndex(repo, tag string, images ...[]byte) []byte {
	s.t.Helper()
	var entries []desc
	for _, image := range images {
		entries = append(entries, descOf(imageType, image))
	}
	index := indexOf(nil, entries...)
	if tag == "" {
		tag = digestOfManifest(index)
	}
	s.next().manifest(repo, tag, index).is(s.t, http.StatusCreated)
	return index
}

// exists looks a tag or a digest up without counting as a use.
func (s *hostingSite) exists(repo, reference string) bool {
	s.t.Helper()
	if s.hasBucket { // a server's disk may still have a copy
		kind := "/-/tags/"
		if strings.Contains(reference, ":") {
			kind = "/-/manifests/"
		}
		o, err := s.storage.Stat(s.t.Context(), "repos/"+repo+kind+strings.Replace(reference, ":", "-", 1))
		return err == nil && o.Size > 0
	}
	a := s.next().head("/v2/"+repo+"/manifests/"+reference, content.InspectHeader, "free")
	if a.status != http.StatusOK && a.status != http.StatusNotFound {
		s.t.Fatalf("%s of %s: %v", reference, repo, a)
	}
	return a.status == http.StatusOK
}

// wantExisting checks some tags and digests of ciRepo.
func (s *hostingSite) wantExisting(want bool, references ...string) {
	s.t.Helper()
	for _, reference := range references {
		if got := s.exists(ciRepo, reference); got != want {
			s.t.Errorf("%s exists: %t, want %t", reference, got, want)
		}
	}
}

// stored returns the size of the content in the bucket, or on all disks.
func (s *hostingSite) stored() (n int64) {
	if s.hasBucket {
		return s.contentBytes()
	}
	for _, w := range s.members {
		n += w.store.Stats().DiskBytes
	}
	return n
}

func (s *hostingSite) expire(dryRun bool) (r retention.Report) {
	s.t.Helper()
	a := s.next().order(http.MethodPost, retention.Path, fmt.Sprintf(`{"dry_run":%t}`, dryRun))
	a.is(s.t, http.StatusOK)
	orFatal(s.t, json.Unmarshal(a.body, &r))
	return r
}

// contentBytes returns the size of the pushed blobs and manifests.
func (s *hostingSite) contentBytes() (n int64) {
	all, _, err := s.storage.List(s.t.Context(), "", "", 0)
	orFatal(s.t, err)
	for _, x := range all {
		if strings.HasPrefix(x.Key, "blobs/") || strings.Contains(x.Key, "/-/manifests/") {
			n += x.Size
		}
	}
	return n
}
