package e2e

import (
	"bytes"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/buckets"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// registryWithApp returns a registry that has library/app:1, an image with so many layers. The seed must be that of no other image.
func registryWithApp(t *testing.T, seed uint64, layers int) (*registry, *image) {
	t.Helper()
	registry := open(t, t.TempDir(), false)
	k := &kitchen{t: t, repo: "library/app", seed: seed << 32}
	content := k.oci(own(), types.OCILayer, layers, 1<<20)
	img := k.tag("docker.io", "1", content, content)
	push(t, registry.addr, img)
	return registry, img
}

// awaitFirstUpload waits until a server has uploaded what it had stored before it got a bucket. Content that is pulled meanwhile may be
// uploaded twice.
func awaitFirstUpload(t *testing.T, p *tidepool) {
	t.Helper()
	eventually(t, "what was stored before is in the bucket", func() bool { return exists(filepath.Join(p.data, "bucket-cached")) })
}

// TestNewServerStartsWarm pulls an image by a server, then by another one that shares only the bucket, and then by a third one while the
// registry is down.
func TestNewServerStartsWarm(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	registry, img := registryWithApp(t, 54, 3)
	args := []string{"--upstream", "docker.io=http://" + registry.addr, "--config", s.with("cached: true")}
	pull := func(p *tidepool) { pushed(t, p.addr+"/docker.io/library/app:1", img.digest) }
	cached := func(p *tidepool) buckets.CachedStatus {
		return *state[health.Status](t, p, "/api/v1/status").Bucket.Cached
	}

	first := serve(t, args...)
	awaitFirstUpload(t, first)
	pull(first)
	eventually(t, "the manifest, the configuration, three layers and the tag are in the bucket", func() bool { return cached(first).Uploaded == 6 })
	registry.reached()
	second := serve(t, args...)
	awaitFirstUpload(t, second)
	pull(second)
	for _, r := range registry.reached() {
		if r.method != http.MethodHead || !strings.HasSuffix(r.path, "/manifests/1") {
			t.Errorf("the registry was asked for what the bucket has: %v", r)
		}
	}
	if n := cached(second); n.Found != 5 || n.Missing != 0 {
		t.Errorf("the second server has read %+v", n)
	}
	registry.Kill()
	pull(serve(t, args...))
}

// TestStoredImagesGoIntoTheBucket has a server store an image before it has a bucket. Another one then has it without the registry.
func TestStoredImagesGoIntoTheBucket(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	registry, img := registryWithApp(t, 56, 2)
	first := serve(t, "--upstream", "docker.io=http://"+registry.addr)
	pushed(t, first.addr+"/docker.io/library/app:1", img.digest)
	registry.Kill()
	first.stop(t)
	first.args = append(first.args, "--config", s.with("cached: true"))
	first.restart()
	awaitFirstUpload(t, first)
	second := serve(t, "--upstream", "docker.io=http://"+registry.addr, "--config", s.with("cached: true"))
	pushed(t, second.addr+"/docker.io/library/app:1", img.digest)
}

// TestClusterUploadsOnce has each member of a cluster serve an image. Its parts are uploaded by their owners only.
func TestClusterUploadsOnce(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	s := newStorage(t)
	registry, img := registryWithApp(t, 57, 5)
	c := gather(t, 3, "http://"+registry.addr, "--config", s.with("cached: true"))
	for _, p := range c.members {
		awaitFirstUpload(t, p)
	}
	for _, p := range c.members {
		pushed(t, p.addr+"/docker.io/library/app:1", img.digest)
	}
	uploaded := func() (n uint64) {
		for _, p := range c.members {
			n += state[health.Status](t, p, "/api/v1/status").Bucket.Cached.Uploaded
		}
		return n
	}
	const parts = 8 // the manifest, the configuration, the layers and the tag
	eventually(t, "all parts are in the bucket", func() bool { return uploaded() >= parts })
	pushed(t, c.members[0].addr+"/docker.io/library/app:1", img.digest)
	// A member that has given up on a slow owner fetches the part itself, and uploads it too.
	if n, excluded := uploaded(), exclusions(t, c.members...); n > uint64(parts*(1+excluded)) {
		t.Errorf("%d uploads of %d parts, want one each, and at most one more for each of %d exclusions", n, parts, excluded)
	}
}

// TestClientsReadLargeLayersFromTheBucket pulls an image whose layer comes from the bucket itself.
func TestClientsReadLargeLayersFromTheBucket(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	s := newStorage(t)
	k := &kitchen{t: t, repo: "app", seed: 55 << 32}
	img := k.oci(own(), types.OCILayer, 1, 33<<20)
	digest, err := img.Digest()
	must(t, err)
	layers, err := img.Layers()
	must(t, err)
	large, err := layers[0].Digest()
	must(t, err)
	config, err := img.ConfigName()
	must(t, err)
	must(t, crane.Push(img, serve(t, "--hosted", hosted, "--config", s.conf).addr+"/"+hosted+"/app:1", crane.Insecure))

	pool := serve(t, "--hosted", hosted, "--config", s.with("direct_clients: [127.0.0.0/8]"))
	ask := func(method, blob string, header ...string) *http.Response {
		t.Helper()
		req, err := http.NewRequest(method, "http://"+pool.addr+"/v2/"+hosted+"/app/blobs/"+blob, nil)
		must(t, err)
		if len(header) > 0 {
			req.Header.Set(header[0], header[1])
		}
		res, err := http.DefaultTransport.RoundTrip(req) // follows nothing
		must(t, err)
		return res
	}
	res := ask(http.MethodGet, large.String())
	_ = res.Body.Close()
	location := res.Header.Get("Location")
	if res.StatusCode != http.StatusTemporaryRedirect || !strings.HasPrefix(location, "http://"+s.addr+"/images/") || !strings.Contains(location, "X-Amz-Expires=600") {
		t.Fatalf("a large layer: %s, to %s", res.Status, location)
	}
	for _, x := range []struct{ method, blob, header, value string }{
		{http.MethodHead, large.String(), "Accept", "*/*"},
		{http.MethodGet, config.String(), "Accept", "*/*"},
		{http.MethodGet, large.String(), "X-Forwarded-For", "127.0.0.1"},                    // a proxy passed it on
		{http.MethodGet, large.String(), "Authorization", "Basic dGlkZXBvb2w6dGlkZXBvb2w="}, // it would reach the bucket at the same host
	} {
		if res := ask(x.method, x.blob, x.header, x.value); res.StatusCode != http.StatusOK {
			t.Errorf("%+v: %s", x, res.Status)
		} else {
			_ = res.Body.Close()
		}
	}
	eventually(t, "the layer that was sent is stored", func() bool { return len(glob(t, filepath.Join(pool.data, "store/blobs/sha256/*/"+large.Hex))) == 1 })

	pool = serve(t, "--hosted", hosted, "--config", s.with("direct_clients: [127.0.0.0/8]"))
	at := pool.addr + "/" + hosted + "/app"
	pushed(t, at+":1", digest.String())
	needs(t, "skopeo", "podman")
	run(t, nil, "skopeo", "copy", "--insecure-policy", "--src-tls-verify=false", "docker://"+at+":1", "dir:"+t.TempDir())
	p := newPodman(t, pool.addr).(podman)
	policy := mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)
	p.run(t, "pull", "-q", "--tls-verify=false", "--signature-policy", policy, at+":1")
	if found := glob(t, filepath.Join(pool.data, "store/blobs/sha256/*/"+large.Hex)); len(found) > 0 {
		t.Error("the layer went through this server")
	}

	req, err := http.NewRequest(http.MethodGet, "http://"+pool.addr+"/v2/"+hosted+"/app/blobs/"+large.String(), nil)
	must(t, err)
	req.Header.Set("Range", "bytes=1048576-1048585")
	res, err = http.DefaultClient.Do(req)
	must(t, err)
	part, err := io.ReadAll(res.Body)
	must(t, err)
	_ = res.Body.Close()
	r, err := layers[0].Compressed()
	must(t, err)
	whole, err := io.ReadAll(r)
	must(t, err)
	if res.StatusCode != http.StatusPartialContent || !bytes.Equal(part, whole[1<<20:1<<20+10]) {
		t.Errorf("a range: %s with %d bytes", res.Status, len(part))
	}

	run(t, nil, pool.Path, "recall", "--yes", "--because", "a test", "--admin", pool.admin, hosted+"/app@"+digest.String())
	res = ask(http.MethodGet, large.String())
	_ = res.Body.Close()
	if res.StatusCode != http.StatusForbidden {
		t.Errorf("a layer of a recalled image: %s, to %q", res.Status, res.Header.Get("Location"))
	}
}
