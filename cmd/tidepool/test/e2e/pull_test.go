package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// clients are the programs that pull, each of which starts as the function says and asks the mirror.
var clients = []struct {
	name  string
	start func(t *testing.T, mirror string) client
}{
	{"dockerd", startDockerd},
	{"containerd", startContainerd},
	{"podman", newPodman},
	{"skopeo", newSkopeo},
	{"crane", newCrane},
}

// scene is tidepool before two registries that hold the same.
type scene struct {
	registry, closed *registry
	pool             *tidepool
}

func newScene(t *testing.T, config string) *scene {
	t.Helper()
	dir := t.TempDir()
	s := &scene{registry: open(t, dir, false), closed: open(t, dir, true)}
	secret := mustWrite(t, filepath.Join(t.TempDir(), "password"), password+"\n")
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), fmt.Sprintf(`in_use: {complete: never} # it would add requests whenever a test takes more than ten seconds
upstreams:
  docker.io: {endpoints: ["http://%s"]}
  %s:
    endpoints: ["http://%s"]
    credentials: [{username: %s, password_file: %s}]
    cleartext_login: true
%s`, s.registry.addr, closed, s.closed.addr, user, secret, config))
	s.pool = serve(t, "--config", conf)
	return s
}

// reached is what came to either registry since this was last asked, and was not refused for want of a login. It leaves out the
// HEAD requests by which tidepool has the images in use confirmed, at a time of its own.
func (s *scene) reached() []request {
	all := append(s.registry.reached(), s.closed.reached()...)
	return slices.DeleteFunc(all, func(r request) bool {
		return r.status == 401 || r.method == http.MethodHead && strings.Contains(r.path, "/manifests/sha256:")
	})
}

// catalogue is one of each kind of image that clients meet, made for one client, so that nothing of it is known yet.
func (s *scene) catalogue(t *testing.T, name string, seed uint64) []*image {
	t.Helper()
	k := &kitchen{t: t, repo: "library/" + name, seed: seed << 32}
	mine := k.oci(own(), types.OCILayer, 3, 1<<20)
	index := k.index(types.OCIImageIndex, mine, k.oci(other(), types.OCILayer, 1, 1<<10))
	mine2 := k.docker2(own(), 1, 1<<20)
	list := k.index(types.DockerManifestList, mine2, k.docker2(other(), 1, 1<<10))
	deep := k.docker2(own(), 30, 10<<10)
	zstd := k.oci(own(), types.OCILayerZStd, 2, 1<<20)
	artifact := k.artifact("application/vnd.example.report", mine)
	images := []*image{
		k.tag("docker.io", "index", index, mine),
		k.tag(closed, "list", list, mine2),
		k.tag("docker.io", "deep", deep, deep),
		k.tag(closed, "zstd", zstd, zstd),
		k.tag("docker.io", "artifact", artifact, artifact),
	}
	if !testenv.Long {
		images = append(images[:1], images[3:]...)
	}
	push(t, s.registry.addr, images...)
	return images
}

// TestRealClients has each client pull images cold, warm, and with the registries stopped, and the registries' access
// logs tell what reached them. What one client pulled is there for the next.
func TestRealClients(t *testing.T) {
	t.Parallel()
	s := newScene(t, "tags: [{match: '**', fresh: 1h}]\n") // longer than all clients take, or a warm pull would ask about the tag
	k := &kitchen{t: t, repo: "library/shared", seed: 1}
	size := int64(4 << 20)
	if testenv.Long {
		size = 256 << 20
	}
	big := k.oci(own(), types.OCILayer, 1, size)
	shared := []*image{k.tag("docker.io", "big", big, big)}
	if testenv.Long {
		shared = append(shared, s.catalogue(t, "shared", 1)...)
	}
	push(t, s.registry.addr, shared...)
	bought := map[*image]bool{} // what an earlier client pulled
	for i, c := range clients {
		t.Run(c.name, func(t *testing.T) {
			testenv.ExtendedUnless(t, c.name == "containerd" || c.name == "crane")
			it := tour{scene: s, client: c.start(t, s.pool.addr)}
			mine := s.catalogue(t, c.name, uint64(2+i))
			if !testenv.Long { // the index for all clients, and one of the other images in turn
				mine = []*image{mine[0], mine[1+i%(len(mine)-1)]}
			}
			s.reached()
			it.each(t, "cold", mine, it.cold)
			it.each(t, "warm", mine, it.warm)
			it.each(t, "shared", shared, func(t *testing.T, img *image) {
				if bought[img] {
					it.warm(t, img)
				} else {
					it.cold(t, img)
				}
				bought[img] = true
			})
			s.registry.stop(t)
			s.closed.stop(t)
			it.each(t, "stopped", mine, it.pull)
			s.registry.restart()
			s.closed.restart()
		})
	}
}

// tour is what one client does; between any two pulls it has nothing.
type tour struct {
	*scene
	client
}

func (it tour) each(t *testing.T, name string, images []*image, do func(*testing.T, *image)) {
	for _, img := range images {
		t.Run(name+"/"+img.tag, func(t *testing.T) {
			if why := it.cannot(img); why != "" {
				t.Skip(why)
			}
			do(t, img)
			it.forget(t, img)
		})
	}
}

// cold pulls what nobody pulled before: each blob and each manifest of it leaves the registry once, and no other. On a busy machine
// a large blob may come by several connections, of which one has asked for the whole.
func (it tour) cold(t *testing.T, img *image) {
	it.pull(t, img)
	from := it.registry
	if img.host == closed {
		from = it.closed
	}
	from.awaitLayers(t, img)
	manifests, blobs := 0, map[string]int{}
	for _, r := range it.reached() {
		switch {
		case r.blob() && r.status != http.StatusPartialContent:
			blobs[filepath.Base(r.path)]++
		case r.manifest():
			manifests++
		}
	}
	for _, digest := range img.blobs() {
		if blobs[digest] != 1 && digest != nothing {
			t.Errorf("blob %s left the registry %d times, want once", digest, blobs[digest])
		}
		delete(blobs, digest)
	}
	if len(blobs) > 0 {
		t.Errorf("blobs of no concern left the registry: %v", blobs)
	}
	if want := len(img.manifests()); manifests != want {
		t.Errorf("%d manifests left the registry, want %d", manifests, want)
	}
}

// warm pulls what somebody pulled just before: nothing reaches the registry.
func (it tour) warm(t *testing.T, img *image) {
	it.pull(t, img)
	if r := it.reached(); len(r) > 0 {
		t.Errorf("a warm pull reached the registry: %v", r)
	}
}
