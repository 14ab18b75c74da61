package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// inFleets runs a test on one server and on three members.
func inFleets(t *testing.T, setup fleetSetup, test func(t *testing.T, f *fleet)) {
	t.Parallel()
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprint(members), func(t *testing.T) { test(t, startFleet(t, origintest.New(), members, setup)) })
	}
}

func (f *fleet) allGet(when, name, reference string, want *origintest.Image) {
	f.t.Helper()
	for i, w := range f.members {
		if got := w.nodeGets(name, reference); got != want.Top.Digest.String() {
			f.t.Errorf("%s, member %d serves %s for %s:%s, want %s", when, i, got, name, reference, want.Top.Digest)
		}
	}
}

func TestPushedTagWinsUntilItIsDeleted(t *testing.T) {
	testenv.Slow(t)
	inFleets(t, fleetSetup{takesPushes: true}, func(t *testing.T, f *fleet) {
		const name = "docker.io/" + repo
		theirs, ours := smallImage(1), smallImage(2)
		f.hub.Put(repo, "1", theirs)
		f.hub.Put(repo, "seeded", theirs)
		f.allGet("at first", name, "1", theirs)
		w := f.members[0]
		w.pushImage(name, "1", ours)
		w.send("PUT", "/v2/"+name+"/manifests/seeded", ours.Top.Content.Bytes(), content.ImportHeader, "1", "Content-Type", imageType).is(t, 201)
		f.settle()
		f.allGet("after the TTL", name, "1", ours)
		f.allGet("after an import", name, "seeded", theirs)

		for _, m := range f.members {
			f.restart(false, m)
		}
		f.settle()
		f.allGet("after restarts", name, "1", ours)

		w.send("DELETE", "/v2/"+name+"/manifests/1", nil).is(t, 202)
		f.settle()
		f.allGet("after the deletion", name, "1", theirs)
	})
}

func TestDeletingAPushKeepsTheCachedTagOfItsImage(t *testing.T) {
	testenv.Slow(t)
	inFleets(t, fleetSetup{takesPushes: true}, func(t *testing.T, f *fleet) {
		var images []*origintest.Image
		for i := range 6 { // repositories and layers with different owners
			name, image := fmt.Sprint("team/app", i), smallImage(i)
			images = append(images, image)
			f.hub.Put(name, "cached", image)
			f.allGet("at first", "docker.io/"+name, "cached", image)
			f.members[0].pushImage("docker.io/"+name, "pushed", image)
			f.allGet("after the push", "docker.io/"+name, "pushed", image)
			f.members[0].send("DELETE", "/v2/docker.io/"+name+"/manifests/"+image.Top.Digest.String(), nil).is(t, 202)
		}
		f.settle()
		f.members[0].command("purge", `{"deleted":true}`)
		f.settle()
		f.hub.When().Status(http.StatusServiceUnavailable)
		for i, image := range images {
			name := fmt.Sprint("docker.io/team/app", i)
			f.allGet("in an outage", name, "cached", image)
			for _, w := range f.members {
				if a := w.get("/v2/" + name + "/manifests/pushed"); a.status == http.StatusOK {
					t.Errorf("%s:pushed is still served after its deletion", name)
				}
			}
		}
	})
}

func TestReplacedImagesStayUntilTheyAreDeleted(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: withApps})
		const name = apps + "/app"
		pushCache := func(layer string) []byte {
			w.blob(name, []byte(layer))
			cache := manifestOf(desc{"config": descOf("application/vnd.buildkit.cacheconfig.v0", []byte("{}"))}, []byte(layer))
			w.manifest(name, "cache", cache).is(t, 201)
			return cache
		}
		deployed := w.image(name, "latest", "deployed")
		oldCache := pushCache("old steps")
		w.image(name, "latest", "newer")
		pushCache("new steps")
		time.Sleep(35 * 24 * time.Hour)

		path := name + "/manifests/" + content.Sum(deployed).String()
		w.has(path, deployed)
		w.has(name+"/blobs/"+content.Sum([]byte("deployed")).String(), []byte("deployed"))
		w.has(name+"/manifests/"+content.Sum(oldCache).String(), nil)
		w.send("DELETE", "/v2/"+path, nil).is(t, 202)
		w.has(path, nil)
	})
}

func TestFullDiskRejectsAPushRatherThanDeleteReplacedImages(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		const name = apps + "/app"
		w := inBubble(t, origintest.New(), plan{file: withApps, flags: map[string][]string{"disk": {"16MiB"}}})
		w.blob(name, []byte("{}"))
		var images [][]byte
		var last answered
		for i := range 12 {
			layer := []byte(largeLayer(i))
			if last = w.send("POST", "/v2/"+name+"/blobs/uploads/?digest="+content.Sum(layer).String(), layer); last.status != 201 {
				break
			}
			image := manifestOf(nil, layer)
			if last = w.manifest(name, "latest", image); last.status != 201 {
				break
			}
			images = append(images, image)
		}
		last.refuses(t, 403, "DENIED")
		if !strings.Contains(string(last.body), "push.replaced") || len(images) < 3 {
			t.Errorf("after %d images, the push gets %s, want an error that names push.replaced", len(images), last.body)
		}
		for _, image := range images {
			w.has(name+"/manifests/"+content.Sum(image).String(), image)
		}
	})
}

func TestDeploymentRightAfterAPushGetsTheNewImage(t *testing.T) {
	setup := fleetSetup{tagRule: "fallback: auto", upstreams: "r.corp: {endpoints: ['http://hub.test']}"}
	inFleets(t, setup, func(t *testing.T, f *fleet) {
		const own, public = "r.corp/" + repo, "docker.io/" + repo
		for _, w := range f.members {
			w.get("/v2/"+own+"/manifests/1").is(t, 404)
		}
		for i := range 3 {
			time.Sleep(time.Second)
			f.hub.Put(repo, "1", smallImage(i))
			f.allGet("right after a push", own, "1", smallImage(i))
			f.allGet("within the TTL", public, "1", smallImage(0))
		}
		f.hub.When().Hang()
		began := time.Now()
		f.allGet("while the registry hangs", own, "1", smallImage(2))
		if took := time.Since(began); took > time.Duration(len(f.members))*3*time.Second {
			t.Errorf("the pulls took %v of virtual time, want about two seconds each at most", took)
		}
	})
}
