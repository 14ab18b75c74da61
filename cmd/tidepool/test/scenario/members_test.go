package scenario

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// membersOf starts n servers on loopback that are members of one cluster. file is their configuration.
func membersOf(t *testing.T, o *origintest.Origin, n int, file string, more ...feature.New) []*pool {
	t.Helper()
	return membersWith(t, o, n, nil, file, more...)
}

// membersWith is membersOf with further flags.
func membersWith(t *testing.T, o *origintest.Origin, n int, extra map[string][]string, file string, more ...feature.New) (all []*pool) {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret of this test, of more than 16 bytes\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	url := origintest.Serve(t, o).URL
	var gossip []string
	for i := range n {
		at, err := origintest.FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		flags := map[string][]string{"cluster-bind": {at}, "cluster-secret-file": {secret}, "cluster-name": {fmt.Sprintf("m%d", i)}, "drain": {"0s"}}
		maps.Copy(flags, extra)
		if zones := extra["cluster-zone"]; len(zones) > 0 { // in turn
			flags["cluster-zone"] = []string{zones[i%len(zones)]}
		}
		if len(gossip) > 0 {
			flags["join"] = gossip
		}
		gossip = append(gossip, at)
		all = append(all, fill(t, plan{registries: map[string]string{"docker.io": url}, flags: flags, file: file, features: more}))
	}
	awaitMembers(t, all)
	return all
}

// awaitMembers waits until each member has all of them on its ring.
func awaitMembers(t *testing.T, all []*pool) {
	t.Helper()
	for _, w := range all {
		for {
			changed := w.cluster.Gossip.Changed()
			if len(w.cluster.Gossip.View().Ring.All()) == len(all) {
				break
			}
			select {
			case <-changed:
			case <-time.After(time.Minute):
				t.Fatalf("%s does not see all members", w.cluster.Name)
			}
		}
	}
}

// docOf returns a document of the admin API.
func docOf[D any](t *testing.T, w *pool, path string, headers ...string) (doc D) {
	t.Helper()
	a := w.admin(path, headers...)
	a.is(t, http.StatusOK)
	if err := json.Unmarshal(a.body, &doc); err != nil {
		t.Errorf("%s: %v", path, err)
	}
	return doc
}

// order gives an order to the admin API.
func (w *pool) order(method, path, body string) answered {
	w.t.Helper()
	return w.sendTo("http://"+w.AdminAddr.String(), method, path, []byte(body), "Content-Type", "application/json")
}

// TestImagesOfCluster checks that each member lists the images of all: once, and as whole if their layers are at different members.
func TestImagesOfCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	all := membersOf(t, o, 3, "")
	var layers []origintest.Layer
	for range 12 {
		layers = append(layers, origintest.Layer{Size: 10_000, Form: origintest.Raw})
	}
	whole := o.PutImage(repo, "one", origintest.Spec{Layers: layers})
	multi := o.PutImage(repo, "two", origintest.Spec{Seed: 1, Layers: layers, Platforms: []string{"linux/amd64", "linux/arm64"}})
	all[0].pulls("one", whole)
	all[1].get(manifestPath("two")).brings(t, multi.Top.Content)
	all[1].get(digestPath(multi.Manifests[0].Digest)).is(t, http.StatusOK)
	for _, b := range multi.Blobs[:len(multi.Blobs)/2] {
		all[1].get(blobPath(b.Digest)).is(t, http.StatusOK)
	}
	for _, w := range all {
		doc := docOf[images.Images](t, w, "/api/v1/images?here=false")
		if len(doc.Images) != 2 || len(doc.Silent) > 0 || doc.More {
			t.Fatalf("%s lists %+v", w.cluster.Name, doc)
		}
		if i := doc.Images[0]; i.Image != "docker.io/"+repo+":one" || !i.Whole || i.Size < 120_000 || i.Size > 130_000 || time.Since(i.Pulled) > 2*time.Minute {
			t.Errorf("%s lists %+v", w.cluster.Name, i)
		}
		if i := doc.Images[1]; i.Whole || !slices.Equal(i.Platforms, []string{"linux/amd64"}) {
			t.Errorf("%s lists %+v", w.cluster.Name, i)
		}
		if doc := docOf[images.Images](t, w, "/api/v1/images?here=false&limit=1"); len(doc.Images) != 1 || !doc.More {
			t.Errorf("%s lists %+v", w.cluster.Name, doc)
		}
		for _, i := range docOf[images.Images](t, w, "/api/v1/images").Images {
			if want := w == all[0] && i.Digest == whole.Top.Digest.String(); i.Whole != want {
				t.Errorf("%s alone has %+v, want it whole only where it was pulled", w.cluster.Name, i)
			}
		}
	}
}

// TestSilentMember checks that a member that does not answer is named in each document that lacks what it has.
func TestSilentMember(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	all := membersOf(t, o, 3, "")
	if err := all[2].cluster.Server.Close(); err != nil { // it still takes part in gossip
		t.Fatal(err)
	}
	type silent struct{ Silent []string }
	for _, path := range []string{"/api/v1/images?here=false", "/api/v1/pins?here=false", "/api/v1/history?image=app:1", "/api/v1/offline", "/api/v1/days?here=false",
		"/api/v1/saved?here=false", "/api/v1/failures?here=false", "/api/v1/downloads?here=false"} {
		if doc := docOf[silent](t, all[0], path); !slices.Equal(doc.Silent, []string{"m2"}) {
			t.Errorf("%s: %q do not answer", path, doc.Silent)
		}
	}
	if doc := docOf[silent](t, all[0], "/api/v1/images"); len(doc.Silent) > 0 {
		t.Errorf("%q were asked", doc.Silent)
	}
	if text := string(all[0].admin("/api/v1/inventory?here=false").body); !strings.HasPrefix(text, images.SilentMembers+"m2\n") {
		t.Errorf("%s", text)
	}
}

// TestReaderOfCluster checks that somebody without the right to admin sees the images that he may pull, from all members.
func TestReaderOfCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	dir := t.TempDir()
	new(ruled).accounts(t, dir)
	all := membersOf(t, o, 3, "access:\n  htpasswd: "+dir+`/users
  rules:
    - {who: "user:ann", may: pull, on: "docker.io/team/m*"}
    - {who: "user:bob", may: [pull, admin]}
`)
	for i := range 12 {
		name := fmt.Sprintf("team/%c%d", "lm"[i%2], i)
		img := o.PutImage(name, "1", origintest.Spec{Seed: uint64(i)})
		all[i%3].get("/v2/"+name+"/manifests/1", as("bob")...).brings(t, img.Top.Content)
	}
	for _, w := range all {
		if doc := docOf[images.Images](t, w, "/api/v1/images?here=false", as("bob")...); len(doc.Images) != 12 {
			t.Errorf("at %s bob sees %+v", w.cluster.Name, doc)
		}
		for path, n := range map[string]int{"/api/v1/images?here=false": 6, "/api/v1/images?here=false&limit=5": 5} { // the first ones of each member are others'
			doc := docOf[images.Images](t, w, path, as("ann")...)
			if len(doc.Images) != n || slices.ContainsFunc(doc.Images, func(i images.StoredImage) bool { return !strings.HasPrefix(i.Image, "docker.io/team/m") }) {
				t.Errorf("at %s ann sees %+v", w.cluster.Name, doc)
			}
		}
		w.admin("/api/v1/pins?here=false", as("ann")...).is(t, http.StatusForbidden)
		w.admin("/api/v1/pins?here=false", as("bob")...).is(t, http.StatusOK)
	}
}

// TestOrdersToCluster checks that it does not matter which member gets an order, or is asked about it.
func TestOrdersToCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	all := membersOf(t, o, 3, "")
	first := o.PutImage(repo, "1", origintest.Spec{})
	all[0].pulls("1", first)
	for i, w := range all {
		name := fmt.Sprintf("v%d", i)
		w.order("POST", "/api/v1/tag", `{"image":"app@`+first.Top.Digest.String()+`","tag":"`+name+`"}`).is(t, http.StatusOK)
		for _, other := range all {
			other.get(manifestPath(name)).brings(t, first.Top.Content)
			doc := docOf[images.History](t, other, "/api/v1/history?image=app:1")
			if len(doc.Places) != 1 || !doc.Places[0].Answered || len(doc.Places[0].Was) != 1 || !doc.Places[0].Was[0].Held {
				t.Errorf("%s says %+v", other.cluster.Name, doc)
			}
		}
		w.order("POST", "/api/v1/tag", `{"image":"app:`+name+`"}`).is(t, http.StatusOK)
		w.order("POST", "/api/v1/tag", `{"image":"app:`+name+`","tag":"1"}`).is(t, http.StatusBadRequest)
	}

	owner := all[0].cluster.Router.Order(imagename.TagOf("docker.io/" + repo + ":1"))[0]
	all[1].order("POST", "/api/v1/warm", `{"images":["app:1"],"pin":true}`).is(t, http.StatusOK)
	for _, w := range all {
		pins := docOf[pins.Pins](t, w, "/api/v1/pins?here=false")
		if len(pins.Pins) != 1 || pins.Pins[0].Owner != "operator" || !slices.Equal(pins.Pins[0].Members, []string{owner}) || !pins.Pins[0].Whole {
			t.Errorf("%s lists %+v", w.cluster.Name, pins)
		}
		if text := string(w.admin("/api/v1/inventory?here=false").body); strings.Count(text, "\nsha256:") != len(first.Blobs) {
			t.Errorf("%s lists %s", w.cluster.Name, text)
		}
	}

	all[0].order("PUT", "/api/v1/offline", `{"offline":true}`).is(t, http.StatusOK)
	all[2].order("PUT", "/api/v1/offline/docker.io?here=true", `{"offline":true}`).is(t, http.StatusOK)
	for _, w := range all {
		if off, _ := w.registries().Offline(); !off {
			t.Errorf("%s is online", w.cluster.Name)
		}
	}
	if doc := docOf[upstreams.OfflineMode](t, all[0], "/api/v1/offline"); !doc.Offline || !slices.Equal(doc.Differ, []string{"m2"}) {
		t.Errorf("%+v", doc)
	}
	foreign := all[0].sendTo("http://"+all[0].AdminAddr.String(), "PUT", "/api/v1/offline", []byte(`{"offline":false}`), "Content-Type", "application/json", "Sec-Fetch-Site", "cross-site")
	foreign.is(t, http.StatusForbidden)
	if off, _ := all[1].registries().Offline(); !off {
		t.Error("a web page of another site has changed the other members")
	}
}

// TestRollout checks that each member shows how many members have a new blob, and how many are receiving it.
func TestRollout(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	blob := o.PutBlob(repo, origintest.Synthetic(1, 8<<20))
	all := membersOf(t, o, 4, "")
	half := o.When(origintest.Blob).StallAt(4 << 20)
	var clients sync.WaitGroup
	for _, w := range all {
		clients.Go(func() {
			if err := w.fetch(t.Context(), blob, 0, -1); err != nil {
				t.Error(err)
			}
		})
	}
	shows := func(complete, receiving int) {
		t.Helper()
		want := []members.RolloutStatus{{Repo: "docker.io/" + repo, Digest: blob.Digest().String(), Size: 8 << 20, Complete: complete, Receiving: receiving}}
		for _, w := range all {
			var got []members.RolloutStatus
			for end := time.Now().Add(time.Minute); !slices.Equal(got, want); got = docOf[health.Status](t, w, "/api/v1/status").Cluster.Rollouts {
				if time.Now().After(end) {
					t.Fatalf("%s shows %+v, want %+v", w.cluster.Name, got, want)
				}
			}
		}
	}
	shows(0, 4)
	half.Release()
	clients.Wait()
	shows(4, 0)
}

// TestPinnedInCluster checks that all members serve an image that was pinned at any of them, after its registry has failed and all
// that is not pinned was evicted.
func TestPinnedInCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	all := membersOf(t, o, 3, "")
	images := map[string]*origintest.Image{}
	for i, w := range all {
		tag := fmt.Sprint(i)
		images[tag] = o.PutImage(repo, tag, origintest.Spec{Seed: uint64(i), Layers: make([]origintest.Layer, 6)})
		a := w.order("POST", "/api/v1/warm", `{"images":["app:`+tag+`"],"pin":true}`)
		a.is(t, http.StatusOK)
		if !strings.Contains(string(a.body), `"images":1,"fetched":1,`) {
			t.Errorf("%s", a.body)
		}
	}
	for _, w := range all {
		for tag, img := range images {
			at := imagename.TagOf("docker.io/" + repo + ":" + tag)
			digests := []cache.Digest{img.Top.Digest}
			for _, b := range img.Blobs {
				digests = append(digests, b.Digest)
			}
			if _, err := w.store.Drop(t.Context(), cache.Gone{Repo: at, Digests: digests, UpTo: time.Now()}); err != nil {
				t.Fatal(err)
			}
			if owner := w.cluster.Router.Order(at)[0]; owner != w.cluster.Name && slices.ContainsFunc(digests, w.store.Holds) {
				t.Errorf("%s still has a part of %s", w.cluster.Name, at)
			}
		}
	}
	o.When().Status(http.StatusServiceUnavailable)
	for _, w := range all {
		for tag, img := range images {
			if err := w.pull(tag, img); err != nil {
				t.Errorf("pinned at m%s, pulled at %s: %v", tag, w.cluster.Name, err)
			}
		}
	}
}
