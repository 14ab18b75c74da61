package scenario

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/btree"

	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/retention"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// hostingSite is a registry on one server's disk, in a bucket, or on three members with two replicas. Requests go to each member in turn.
type hostingSite struct {
	*fleet
	bucket *sortedObjects // nil: images are on the disks
	turn   int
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
		s.bucket = newSortedObjects()
		setup.hasBucket, setup.objects = true, s.bucket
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
	if s.bucket != nil { // a server's disk may still have a copy
		kind := "/-/tags/"
		if strings.Contains(reference, ":") {
			kind = "/-/manifests/"
		}
		o, err := s.bucket.Stat(s.t.Context(), "repos/"+repo+kind+strings.Replace(reference, ":", "-", 1))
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
	if s.bucket != nil {
		return s.bucket.contentBytes()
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

// sortedObjects is an object store in memory that stays fast with many objects.
type sortedObjects struct {
	mu  sync.Mutex
	all *btree.BTreeG[sortedObject]
}

type sortedObject struct {
	bucket.Object
	data []byte
}

func newSortedObjects() *sortedObjects {
	return &sortedObjects{all: btree.NewG(32, func(a, b sortedObject) bool { return a.Key < b.Key })}
}

func objectAt(key string) sortedObject { return sortedObject{Object: bucket.Object{Key: key}} }

func (o *sortedObjects) Get(_ context.Context, key string, off, n int64) (bucket.Object, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	x, ok := o.all.Get(objectAt(key))
	if !ok {
		return bucket.Object{}, content.ErrNotFound
	}
	data := x.data[off:]
	if n > 0 {
		data = data[:min(n, int64(len(data)))]
	}
	x.Body = io.NopCloser(bytes.NewReader(data))
	return x.Object, nil
}

func (o *sortedObjects) Stat(ctx context.Context, key string) (bucket.Object, error) {
	return o.Get(ctx, key, 0, 0)
}

func (o *sortedObjects) Put(_ context.Context, key string, body io.ReaderAt, size int64, _ bucket.Writing) error {
	data, err := io.ReadAll(io.NewSectionReader(body, 0, size))
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all.ReplaceOrInsert(sortedObject{bucket.Object{Key: key, ETag: content.Sum(data).Hex(), Size: size, Since: time.Now()}, data})
	return err
}

func (o *sortedObjects) Delete(_ context.Context, key string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all.Delete(objectAt(key))
	return nil
}

func (o *sortedObjects) List(_ context.Context, prefix, after string, _ int) (list []bucket.Object, more bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all.AscendGreaterOrEqual(objectAt(max(prefix, after+"\x00")), func(x sortedObject) bool {
		if strings.HasPrefix(x.Key, prefix) {
			list = append(list, x.Object)
		}
		return strings.HasPrefix(x.Key, prefix)
	})
	return list, false, nil
}

func (o *sortedObjects) DropUnfinished(context.Context, string, time.Time) error { return nil }

func (o *sortedObjects) Sign(context.Context, string, time.Duration) (string, error) {
	return "", content.ErrUnsupported
}

// contentBytes returns the size of the pushed blobs and manifests.
func (o *sortedObjects) contentBytes() (n int64) {
	all, _, _ := o.List(context.Background(), "", "", 0)
	for _, x := range all {
		if strings.HasPrefix(x.Key, "blobs/") || strings.Contains(x.Key, "/-/manifests/") {
			n += x.Size
		}
	}
	return n
}
