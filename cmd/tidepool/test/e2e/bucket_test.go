package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// storage is an object storage, and the configuration of servers that use it.
type storage struct {
	*process
	t    *testing.T
	dir  string
	addr string
	conf string // a file
	text string // what it has

	secret string // a file
}

const storageSecret = "a secret of this test"

func newStorage(t *testing.T) *storage {
	t.Helper()
	needs(t, "versitygw")
	s := &storage{t: t, dir: t.TempDir(), addr: address(t)}
	must(t, os.Mkdir(filepath.Join(s.dir, "images"), 0o755))
	s.restart()
	s.configure()
	return s
}

func (s *storage) configure() {
	s.secret = mustWrite(s.t, filepath.Join(s.t.TempDir(), "secret"), storageSecret+"\n")
	s.conf = s.with("")
	s.text = read(s.t, s.conf)
}

// with returns a configuration that has more keys for the bucket.
func (s *storage) with(keys string) string {
	s.t.Helper()
	return mustWrite(s.t, filepath.Join(s.t.TempDir(), "config.yaml"), `
bucket: {url: "s3://images/pushed", endpoint: "http://`+s.addr+`", access_key: tidepool, secret_key_file: `+s.secret+`, `+keys+`}
`)
}

func (s *storage) restart() { s.restartWith("tidepool") }

func (s *storage) restartWith(accessKey string) {
	s.t.Helper()
	s.process = start(s.t, nil, "versitygw", "--access", accessKey, "--secret", storageSecret, "--port", s.addr, "posix", s.dir)
	s.await(s.t, "the object storage answers", func() bool { return reachable(s.addr) })
}

// TestConformancePushToBucket runs the whole program of the specification against a registry whose images are in a bucket.
func TestConformancePushToBucket(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	program, s := conformanceProgram(t), newStorage(t)
	conformPush(t, program, serve(t, "--hosted", hosted, "--default-upstream", hosted, "--config", s.conf).addr)
}

// TestBucketIsOneRegistry pushes to one server, and pulls from another one that shares only the bucket.
func TestBucketIsOneRegistry(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	a, b := serve(t, "--hosted", hosted, "--config", s.conf), serve(t, "--hosted", hosted, "--config", s.conf)
	k := &kitchen{t: t, repo: "app", seed: 51 << 32}
	img := k.oci(own(), types.OCILayer, 3, 1<<20)
	digest, err := img.Digest()
	must(t, err)
	at := func(p *tidepool, name string) string { return p.addr + "/" + hosted + "/" + name }
	must(t, crane.Push(img, at(a, "app:1"), crane.Insecure))
	pushed(t, at(b, "app:1"), digest.String())

	must(t, crane.Tag(at(b, "app:1"), "2", crane.Insecure))
	tags, err := crane.ListTags(at(a, "app"), crane.Insecure)
	must(t, err)
	if strings.Join(tags, " ") != "1 2" {
		t.Errorf("the tags are %q", tags)
	}
	must(t, crane.Delete(at(a, "app@"+digest.String()), crane.Insecure))
	if _, err := crane.Digest(at(a, "app:2"), crane.Insecure); err == nil {
		t.Error("a deleted image is served by its tag")
	}
	if _, err := crane.Manifest(at(a, "app@"+digest.String()), crane.Insecure); err == nil {
		t.Error("a deleted image is served by its digest")
	}
}

// TestBucketDown stops the object storage: what is stored is served, and a push waits until the storage is back.
func TestBucketDown(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	pool := serve(t, "--hosted", hosted, "--config", s.conf)
	k := &kitchen{t: t, repo: "app", seed: 52 << 32}
	first, second := k.oci(own(), types.OCILayer, 2, 1<<20), k.oci(own(), types.OCILayer, 2, 1<<20)
	at := func(tag string) string { return pool.addr + "/" + hosted + "/app:" + tag }
	digest := func(tag string) string {
		d, err := crane.Digest(at(tag), crane.Insecure)
		must(t, err)
		return d
	}
	must(t, crane.Push(first, at("1"), crane.Insecure))
	known := digest("1")

	s.Kill()
	pushed(t, at("1"), known)
	done := make(chan error)
	go func() { done <- crane.Push(second, at("2"), crane.Insecure) }()
	pool.await(t, "the status says that the bucket is down", func() bool {
		return strings.Contains(run(t, nil, pool.Path, "status", "--admin", pool.admin), "s3://images/pushed  unavailable since")
	})
	select {
	case err := <-done:
		t.Fatalf("the push has ended without the bucket: %v", err)
	case <-time.After(300 * time.Millisecond):
	}
	res, err := http.Get("http://" + pool.addr + "/v2/" + hosted + "/app/manifests/3")
	must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusBadGateway {
		t.Errorf("a tag that nobody can look for: %s", res.Status)
	}
	s.restart()
	must(t, <-done)
	pushed(t, at("2"), digest("2"))
}

// TestConformanceOfClusterWithBucket runs the whole program against a member of a cluster.
func TestConformanceOfClusterWithBucket(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	program, s := conformanceProgram(t), newStorage(t)
	c := gather(t, 3, "http://127.0.0.1:1", "--hosted", hosted, "--default-upstream", hosted, "--config", s.conf)
	conformAll(t, program, c.members[1].addr)
}

// TestBucketGetsOldImages pushes images to a server without a bucket, and starts it again with one. Another server then has them.
func TestBucketGetsOldImages(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	pool := serve(t, "--hosted", hosted)
	k := &kitchen{t: t, repo: "app", seed: 53 << 32}
	image := k.oci(own(), types.OCILayer, 2, 1<<20)
	index := k.index(types.OCIImageIndex, image, k.oci(other(), types.OCILayer, 1, 1<<10))
	at := func(p *tidepool, tag string) string { return p.addr + "/" + hosted + "/app:" + tag }
	must(t, crane.Push(image, at(pool, "image"), crane.Insecure))
	to, err := name.NewTag(at(pool, "index"), name.Insecure)
	must(t, err)
	must(t, remote.WriteIndex(to, index))
	pool.stop(t)
	pool.args = append(pool.args, "--config", s.conf)
	pool.restart()
	other := serve(t, "--hosted", hosted, "--config", s.conf)
	digest, err := image.Digest()
	must(t, err)
	for _, tag := range []string{"image", "index"} { // a client of this machine's platform gets the image from both
		eventually(t, tag+" is in the bucket", func() bool {
			_, err := crane.Digest(at(other, tag), crane.Insecure)
			return err == nil
		})
		pushed(t, at(other, tag), digest.String())
		pushed(t, at(pool, tag), digest.String())
	}
}

// TestDeletedImageIsNotMoved deletes an image that is still on its way to the bucket. It must not come back.
func TestDeletedImageIsNotMoved(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	pool := serve(t, "--hosted", hosted)
	k := &kitchen{t: t, repo: "app", seed: 55 << 32}
	at := func(p *tidepool, tag string) string { return p.addr + "/" + hosted + "/app:" + tag }
	for _, tag := range []string{"1", "2"} {
		must(t, crane.Push(k.oci(own(), types.OCILayer, 1, 1<<10), at(pool, tag), crane.Insecure))
	}
	pool.stop(t)
	s.Kill()
	pool.args = append(pool.args, "--config", s.conf)
	pool.restart()
	status := func() string { return run(t, nil, pool.Path, "status", "--admin", pool.admin) }
	pool.await(t, "the status says how many images are in the bucket", func() bool {
		return strings.Contains(status(), "0 of 2 previously pushed images are in the bucket")
	})
	s.restart()
	must(t, crane.Delete(at(pool, "2"), crane.Insecure))
	pool.await(t, "all images are in the bucket", func() bool { return !strings.Contains(status(), "previously pushed") })
	other := serve(t, "--hosted", hosted, "--config", s.conf)
	tags, err := crane.ListTags(other.addr+"/"+hosted+"/app", crane.Insecure)
	must(t, err)
	if got := strings.Join(tags, " "); got != "1" {
		t.Errorf("the tags are %q", got)
	}
}

// TestBucketCopy takes the way back from a bucket: a server without one refuses to start without the images, and has them all in a copy. What
// was deleted between two copies is deleted there too.
func TestBucketCopy(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	pool := serve(t, "--hosted", hosted, "--config", s.conf)
	k := &kitchen{t: t, repo: "app", seed: 54 << 32}
	first, second := k.oci(own(), types.OCILayer, 2, 1<<20), k.oci(own(), types.OCILayer, 2, 1<<20)
	index := k.index(types.OCIImageIndex, first, k.oci(other(), types.OCILayer, 1, 1<<10))
	at := func(p *tidepool, tag string) string { return p.addr + "/" + hosted + "/team/app:" + tag }
	digest := func(image interface{ Digest() (v1.Hash, error) }) string {
		d, err := image.Digest()
		must(t, err)
		return d.String()
	}
	must(t, crane.Push(second, at(pool, "moved"), crane.Insecure))
	must(t, crane.Push(first, at(pool, "moved"), crane.Insecure))
	must(t, crane.Push(second, at(pool, "gone"), crane.Insecure))
	to, err := name.NewTag(at(pool, "index"), name.Insecure)
	must(t, err)
	must(t, remote.WriteIndex(to, index))
	described, err := partial.Descriptor(first)
	must(t, err)
	signature := mutate.Subject(mutate.MediaType(second, types.OCIManifestSchema1), *described).(v1.Image)
	signed, err := name.NewDigest(pool.addr+"/"+hosted+"/team/app@"+digest(signature), name.Insecure)
	must(t, err)
	must(t, remote.Write(signed, signature))

	dir := filepath.Join(t.TempDir(), "copy")
	for range 2 {
		if out := run(t, nil, pool.Path, "bucket", "copy", "--to", dir, "--hosted", hosted, "--config", s.conf); !strings.Contains(out, "team/app: ") || strings.Contains(out, " 0 images") {
			t.Errorf("it says %q", out)
		}
		_ = crane.Delete(at(pool, "gone"), crane.Insecure) // before the second copy
	}
	pool.stop(t)
	pool.args = slices.DeleteFunc(pool.args, func(arg string) bool { return arg == "--config" || arg == s.conf })
	if out, err := try(nil, pool.Path, pool.command().Args[1:]...); err == nil || !strings.Contains(err.Error(), "tidepool bucket copy --to DIR") {
		t.Errorf("a start without the bucket: %v, %s", err, out)
	}
	s.Kill()
	alone := prepare(t, "--hosted", hosted)
	alone.data = dir
	alone.restart()
	pushed(t, at(alone, "moved"), digest(first))
	pushed(t, at(alone, "index"), digest(first))
	pushed(t, alone.addr+"/"+hosted+"/team/app@"+digest(second), digest(second)) // the tag has moved on
	tags, err := crane.ListTags(alone.addr+"/"+hosted+"/team/app", crane.Insecure)
	must(t, err)
	if got := strings.Join(tags, " "); got != "index moved" {
		t.Errorf("the tags are %q", got)
	}
	image, err := name.NewDigest(alone.addr+"/"+hosted+"/team/app@"+digest(first), name.Insecure)
	must(t, err)
	referrers, err := remote.Referrers(image)
	must(t, err)
	list, err := referrers.IndexManifest()
	must(t, err)
	if len(list.Manifests) != 1 || list.Manifests[0].Digest.String() != digest(signature) {
		t.Errorf("the referrers are %+v", list.Manifests)
	}
}
