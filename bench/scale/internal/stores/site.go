package stores

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/prefill"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	registry, repository = "apps.test", "team/app"
	fullName             = registry + "/" + repository
)

// config has a rule that would delete a tenth of the tags.
const config = `
scrub: off
well_known: false
log: {level: warn}
access: {open: true}
default_upstream: %[1]s
upstreams: {%[1]s: {type: hosted}}
push: {rules: [{on: "%[1]s/**:v*", newest: %[2]d, dry_run: true}]}
`

// site is a server or a cluster with one repository.
type site struct {
	kind, binary, dir string
	tags              int

	servers  rig.Cluster
	bucket   *objectStore // only with inBucket
	endpoint *httptest.Server
	pushes   atomic.Int64

	holder          int   // the index of the server that answers for the repository
	pulled, deleted int   // images so far
	ended           usage // of commands and of servers that were killed

	mu sync.Mutex // held while a server's process is replaced
}

var baseLayer = fmt.Appendf(nil, "%4096s", "the layer of all images")

// imageOf returns the image of a tag, and the one blob that only it has.
func imageOf(tag string) (rig.Image, []byte) {
	own := fmt.Appendf(nil, `{"architecture":"amd64","os":"linux","author":%q}`, tag)
	return rig.NewImage(fullName, tag, []rig.Descriptor{rig.Describe(own), rig.Describe(baseLayer)}, nil), own
}

func tagOf(n int) string { return fmt.Sprintf("v%06d", n) }

// open fills the site and starts it. It returns after the first garbage collection.
func (s *site) open(ctx context.Context) error {
	text := fmt.Sprintf(config, registry, s.tags-s.tags/10-deletions-1)
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	if s.kind == inBucket {
		s.fillBucket()
		s.endpoint = httptest.NewServer(s.bucket)
		secret := filepath.Join(s.dir, "secret")
		if err := os.WriteFile(secret, []byte("any"), 0o600); err != nil {
			return err
		}
		text += fmt.Sprintf(`bucket: {url: "s3://images", endpoint: %q, access_key: any, secret_key_file: %q}`, s.endpoint.URL, secret)
	}
	for i := 0; i == 0 || i < 3 && s.kind == inCluster; i++ {
		server := rig.NewServer(s.binary, filepath.Join(s.dir, rig.MemberName(i)))
		server.Config, server.Data = text, filepath.Join(s.dir, fmt.Sprint("data", i))
		s.servers = append(s.servers, server)
	}
	if s.kind != inBucket {
		if err := s.fillDisks(ctx); err != nil {
			return err
		}
	}
	if s.kind == inCluster {
		if err := s.servers.Join(); err != nil {
			return err
		}
	}
	if err := s.servers.Start(ctx); err != nil {
		return err
	}
	if s.kind == inCluster {
		if err := s.findHolder(ctx); err != nil {
			return err
		}
	}
	if s.tags > minTags { // a test need not wait
		_ = system.Sleep(ctx, firstCollection) // an interrupt fails the first job
	}
	s.awaitIdle(ctx)
	return nil
}

// firstCollection is a little longer than a server waits before it collects garbage.
const firstCollection = 65 * time.Second

// fillDisks gives each server all images. In a cluster, the member that is no replica then removes them.
func (s *site) fillDisks(ctx context.Context) error {
	c, err := prefill.Open(ctx, s.servers[0].Data)
	if err != nil {
		return err
	}
	for n := 0; n < s.tags && err == nil; n++ {
		image, own := imageOf(tagOf(n))
		blobs := [][]byte{own}
		if n == 0 {
			blobs = append(blobs, baseLayer)
		}
		err = prefill.Push(ctx, c, content.Ref{Registry: registry, Repo: repository}.Tagged(image.Reference), image.Manifest, blobs...)
	}
	if err = cmp.Or(err, c.Close()); err != nil {
		return err
	}
	for _, other := range s.servers[1:] {
		if out, err := exec.CommandContext(ctx, "cp", "-aT", s.servers[0].Data, other.Data).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	return nil
}

// fillBucket writes the keys of format 1 directly, as pushes did a week ago.
func (s *site) fillBucket() {
	s.bucket = newObjectStore()
	const keys = "repos/" + fullName + "/-/"
	at := time.Now().Add(-7 * 24 * time.Hour)
	putBlob := func(data []byte) {
		d := content.Sum(data)
		path := "sha256/" + d.Hex()[:2] + "/" + d.Hex()
		s.bucket.put("blobs/"+path, data, at)
		s.bucket.put("has/"+path+"/"+fullName+"!", strconv.AppendInt(nil, int64(len(data)), 10), at)
	}
	putBlob(baseLayer)
	s.bucket.put("names/"+fullName+"!", nil, at)
	s.bucket.put("pulls-since", nil, at)
	for n := range s.tags {
		at = at.Add(time.Second)
		image, own := imageOf(tagOf(n))
		d := content.Sum(image.Manifest)
		record, _ := json.Marshal(map[string]any{"digest": d, "size": len(image.Manifest), "mediaType": content.TypeImage, "at": at}) // plain values
		putBlob(own)
		s.bucket.put(keys+"manifests/sha256-"+d.Hex(), image.Manifest, at)
		s.bucket.put(keys+"uses/sha256-"+d.Hex()+"/"+image.Reference, nil, at)
		s.bucket.put(keys+"tags/"+image.Reference, record, at)
	}
}

// push pushes a new image as clients do: it uploads only the blobs that it does not find.
func (s *site) push(ctx context.Context, client *rig.Client) error {
	image, own := imageOf(fmt.Sprint("new-", s.pushes.Add(1)))
	if err := client.Send(ctx, http.MethodHead, rig.BlobPath(fullName, content.Sum(baseLayer)), http.StatusOK); err != nil {
		return err
	}
	path := "/v2/" + fullName + "/blobs/uploads/?digest=" + content.Sum(own).String()
	upload := rig.Request{Method: http.MethodPost, Path: path, Body: bytes.NewReader(own), WantStatus: http.StatusCreated}
	if _, err := client.Do(ctx, upload); err != nil {
		return err
	}
	return client.PutManifest(ctx, image)
}

func (s *site) close() {
	s.servers.Kill()
	if s.endpoint != nil {
		s.endpoint.Close()
	}
	_ = os.RemoveAll(s.dir) // the caller removes the parent, and reports errors
}
