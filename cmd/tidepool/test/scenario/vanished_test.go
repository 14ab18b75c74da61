package scenario

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// vanished returns the images that the status names.
func (w *pool) vanished(headers ...string) []upstreams.VanishedImage {
	w.t.Helper()
	if v := docOf[health.Status](w.t, w, "/api/v1/status", headers...).Vanished; v != nil {
		return v.Images
	}
	return nil
}

// hasVanished checks the tags that the status names, each as "TAG STATE".
func (w *pool) hasVanished(want ...string) []upstreams.VanishedImage {
	w.t.Helper()
	var got []string
	all := w.vanished()
	for _, x := range all {
		got = append(got, strings.TrimPrefix(x.Image, "docker.io/"+repo+":")+" "+x.State)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("%q have vanished, want %q", got, want)
	}
	return all
}

func (w *pool) countsVanished(state string, n int) bool {
	return strings.Contains(string(w.admin("/metrics").body), fmt.Sprintf("tidepool_vanished_images{state=%q} %d\n", state, n))
}

func largeImage(seed uint64, size int64) origintest.Spec {
	return origintest.Spec{Seed: seed, Layers: []origintest.Layer{{Size: size, Form: origintest.Raw}}}
}

// TestVanishedImageIsNamedAndKept has a registry delete a repository that nobody asks for then. Its image outlasts a restart and other
// images that fill the disk, and an operator can have it served again.
func TestVanishedImageIsNamedAndKept(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for status, want := range map[int]int{404: 404, 401: 403} {
		bubble(t, fmt.Sprint(status), func(t *testing.T) {
			o := origintest.New()
			spec := largeImage(1, 1<<20)
			spec.Platforms = twoPlatforms
			image := o.PutImage(repo, "1", spec)
			o.PutImage(repo, "looked-at", largeImage(2, 1<<10))
			w := inBubble(t, o, plan{flags: map[string][]string{"disk": {"16MiB"}}, file: "access: {htpasswd: " + usersFile(t) + "}\n"})
			pull := func() { // of one platform
				t.Helper()
				first := image.Variants[0]
				w.get(manifestPath("1")).brings(t, image.Top.Content)
				w.get(digestPath(first.Manifest.Digest)).brings(t, first.Manifest.Content)
				w.get(blobPath(first.Config.Digest)).brings(t, first.Config.Content)
				w.get(blobPath(first.Layers[0].Digest)).brings(t, first.Layers[0].Content)
			}
			pull()
			time.Sleep(day)
			pull()
			w.get(manifestPath("looked-at")).is(t, http.StatusOK)
			time.Sleep(time.Hour)
			w.head(manifestPath("1"), as("ann")...).is(t, http.StatusOK)
			w.close()
			w.open()
			o.When(origintest.Repo(repo)).Status(status)
			time.Sleep(2*day + 2*time.Hour)
			x := w.hasVanished("1 kept")[0]
			if x.Digest != image.Top.Digest.String() || x.Login != "ann" || x.Client == "" || x.Pulled.UTC().Hour() != 1 || x.Served ||
				x.Refused != (status == 401) || x.Until.Sub(x.Since) != 30*day || !w.countsVanished("kept", 1) {
				t.Errorf("%+v", x)
			}
			w.get(manifestPath("1")).is(t, want)

			w.close()
			w.open()
			for i := range uint64(24) {
				blob := o.PutBlob("other/app", origintest.Synthetic(100+i, 1<<20))
				for range 3 {
					w.get("/v2/other/app/blobs/"+blob.Digest().String()).is(t, http.StatusOK)
				}
				time.Sleep(time.Second)
			}
			if w.hasVanished("1 kept")[0] != x || w.store.Stats().Evicted == 0 {
				t.Errorf("%+v, %+v", w.vanished(), w.store.Stats())
			}
			w.get(manifestPath("1")).is(t, want)

			w.close()
			w.plan.file += "tags: [{match: 'docker.io/library/app:1', fresh: 5m, on_delete: keep}]\n"
			w.open()
			pull()
			how := map[int]string{401: ", or is no longer public"}[status]
			w.warns("app", "1", appTag+" was deleted at docker.io"+how+" (noticed "+x.Since.Format("2006-01-02 15:04")+" UTC): this is the cache's copy")
			if ends, _ := w.warms(admin.WarmOrder{Images: []string{"app:1"}, Pin: true}); !ends[appTag].Pinned || ends[appTag].Error != "" {
				t.Errorf("%+v", ends)
			}
			pull()
			if x := w.hasVanished("1 pinned")[0]; !x.Served || !x.Until.IsZero() || x.Login != "" || !w.countsVanished("pinned", 1) {
				t.Errorf("%+v", x)
			}
		})
	}
}

// TestVanishedImagesLeaveTheList checks the ends: a tag comes back, is purged, or is not pulled for long. A pinned one stays.
func TestVanishedImagesLeaveTheList(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o, images := origintest.New(), map[string]*origintest.Image{}
		w := inBubble(t, o, plan{file: "keep_vanished: 3d\ntags: [{match: '**', fresh: 1m, grace: 0s}]"})
		tags := []string{"old", "pinned", "back", "unasked", "purged", "used"}
		for i, tag := range tags {
			images[tag] = o.PutImage(repo, tag, largeImage(uint64(i), 100<<10))
			w.pulls(tag, images[tag])
		}
		for _, tag := range tags {
			w.pulls(tag, images[tag])
			if tag == "old" {
				time.Sleep(4 * day)
				o.Forget()
			}
			time.Sleep(time.Minute)
		}
		w.warms(admin.WarmOrder{Images: []string{"app:pinned"}, Pin: true})
		pinned := w.store.Stats().PinnedBytes
		time.Sleep(time.Hour)
		for _, tag := range tags {
			o.Untag(repo, tag)
			w.get(manifestPath(tag)).is(t, map[bool]int{true: http.StatusOK, false: http.StatusNotFound}[tag == "pinned"])
		}
		w.hasVanished("pinned pinned", "used kept", "purged kept", "unasked kept", "back kept", "old evictable")

		o.Put(repo, "back", images["back"])
		o.Put(repo, "unasked", images["unasked"])
		w.warns("app", "back")
		for _, dry := range []string{"true", "false"} {
			a := w.order("POST", "/api/v1/purge", `{"images":["app:purged"],"dry_run":`+dry+`}`)
			if !strings.Contains(string(a.body), `"things":3`) && !strings.Contains(string(a.body), `"things": 3`) {
				t.Errorf("%s", a.body)
			}
		}
		if w.store.Holds(images["purged"].Blobs[0].Digest) {
			t.Error("a purge has left the image")
		}
		w.hasVanished("pinned pinned", "used kept", "unasked kept", "old evictable")
		time.Sleep(2 * day)
		w.get(digestPath(images["used"].Top.Digest)).is(t, http.StatusOK)
		w.hasVanished("used kept", "pinned pinned", "old evictable")
		time.Sleep(2 * day)
		w.hasVanished("used kept", "pinned pinned")
		time.Sleep(2 * day)
		w.hasVanished("pinned pinned")
		if now := w.store.Stats().PinnedBytes; now != pinned {
			t.Errorf("%d bytes are pinned, %d before", now, pinned)
		}
		w.pulls("pinned", images["pinned"])
		o.Untag(repo, "back")
		w.get(manifestPath("back")).is(t, http.StatusNotFound)
		w.hasVanished("pinned pinned", "back evictable")
	})
}

// TestVanishedImagesRankBetweenListedAndRegularOnes has room to protect three of six images.
func TestVanishedImagesRankBetweenListedAndRegularOnes(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{flags: map[string][]string{"disk": {"4MiB"}}})
		for range 2 {
			for i, tag := range []string{"a", "b", "c", "regular"} {
				w.runs(tag, o.PutImage(repo, tag, largeImage(uint64(i), 900<<10)))
				time.Sleep(time.Minute)
			}
			time.Sleep(day)
		}
		w.runs("once", o.PutImage(repo, "once", largeImage(4, 10<<10)))
		for _, tag := range []string{"a", "b", "c", "once"} {
			o.Untag(repo, tag)
		}
		time.Sleep(2*day + time.Hour)
		w.hasVanished("c kept", "b kept", "a kept", "once evictable")
		w.survives("0 of 1, no room")
		o.PutImage(repo, "listed", largeImage(5, 900<<10))
		w.replacesList(listOf("app:listed"))
		time.Sleep(time.Minute)
		w.hasVanished("c kept", "b kept", "a evictable", "once evictable") // the listed image has taken the protected room of a
		w.survives("1 of 2, no room")
	})
}

// TestWhatHasNotVanished checks that an outage, a refused login and a moved tag name nothing, and what the daily check costs.
func TestWhatHasNotVanished(t *testing.T) {
	testenv.Slow(t)
	const login = "upstreams: {docker.io: {cleartext_login: true, credentials: [{username: a, password_file: FILE}]}}"
	for name, x := range map[string]struct {
		file   string
		status int
	}{"outage": {"", 503}, "limit": {"", 429}, "login": {login, 403}, "off": {"keep_vanished: 0s", 404}, "moved": {"", 0}} {
		bubble(t, name, func(t *testing.T) {
			o, password := origintest.New(), filepath.Join(t.TempDir(), "password")
			if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
				t.Fatal(err)
			}
			w := inBubble(t, o, plan{file: strings.Replace(x.file, "FILE", password, 1)})
			w.pulls("1", o.PutImage(repo, "1", origintest.Spec{}))
			o.PutImage(repo, "1", origintest.Spec{Seed: 1})
			if x.status != 0 {
				o.When().Status(x.status)
			}
			o.Forget()
			time.Sleep(3 * day)
			asked := o.Requests()
			isGet := func(r origintest.Request) bool { return r.Method != http.MethodHead }
			if name == "moved" && (len(asked) != 2 || slices.ContainsFunc(asked, isGet)) || name == "off" && len(asked) > 0 {
				t.Errorf("%+v", asked)
			}
			w.get(manifestPath("1"))
			w.hasVanished()
		})
	}
}

// TestVanishedInCluster checks that all members name an image and keep their layers of it, and that all learn of its return.
func TestVanishedInCluster(t *testing.T) {
	fleetTest(t, 3, fleetSetup{access: "htpasswd: " + usersFile(t), tagRule: "fresh: 0s, on_delete: keep"}, vanishesInCluster)
}

func vanishesInCluster(t *testing.T, f *fleet) {
	o := f.hub
	all := f.members
	image := o.PutImage(repo, "1", origintest.Spec{Layers: slices.Repeat([]origintest.Layer{{Size: 10_000, Form: origintest.Raw}}, 12)})
	owner := all[0].cluster.Owner(content.Ref{Registry: "docker.io", Repo: repo, Kind: content.KindManifest, Tag: "1"})
	other := all[slices.IndexFunc(all, func(w *pool) bool { return w.cluster.Name != owner })]
	await := func(w *pool, what string, is func() bool) {
		t.Helper()
		for end := time.Now().Add(time.Minute); !is(); time.Sleep(time.Second) {
			if time.Now().After(end) {
				t.Fatalf("%s: %s: %+v", w.cluster.Name, what, w.store.VanishedList().All())
			}
		}
	}
	other.pulls("1", image)
	other.replacesList(listOf("app:1"))
	o.When(origintest.Repo(repo)).Status(http.StatusUnauthorized)
	for _, w := range all {
		w.head(manifestPath("another")) // the refusal ends the permissions for the repository
		if a := w.get(manifestPath("1")); !strings.Contains(a.header.Get("Warning"), "was deleted at docker.io") {
			t.Errorf("%s: %v, %v", w.cluster.Name, a, a.header)
		}
	}
	other.get(manifestPath("1"), as("ann")...).is(t, http.StatusOK)
	for _, w := range all {
		await(w, "it names the image and ann", func() bool {
			other.vanished() // which adds its last pull at once
			v := w.vanished()
			return len(v) == 1 && v[0].Login == "ann" && v[0].State == "kept"
		})
		if here, far := w.vanished()[0].Client, w.vanished("X-Forwarded-For", "192.0.2.1")[0].Client; here != "127.0.0.1" || far == here {
			t.Errorf("this machine is told %s, another one %s", here, far)
		}
		if !w.countsVanished("kept", map[bool]int{true: 1}[w.cluster.Name == owner]) {
			t.Errorf("%s: want the image counted as kept by its owner only", w.cluster.Name)
		}
	}
	var offered []cache.StoredObject
	for _, w := range all {
		w.pulls("1", image)
		objects, _ := w.store.Inventory(0, 100)
		offered = append(offered, objects...)
	}
	for _, b := range image.Blobs {
		if !slices.ContainsFunc(offered, func(x cache.StoredObject) bool { return x.Ref.Digest == b.Digest }) {
			t.Errorf("no member would hand %s over when it leaves", b.Digest)
		}
	}

	o.Heal()
	for _, w := range all {
		await(w, "the image is back", func() bool {
			return w.head(manifestPath("1")).header.Get("Warning") == "" && len(w.vanished()) == 0 && w.store.Stats().PinnedBytes == 0
		})
	}
}

func TestFirstPullsOfKeptTagsWorkInAClusterAfterADenial(t *testing.T) {
	setup := fleetSetup{firstTagRule: "{match: '**/*:8', fresh: 0s}", tagRule: "fresh: 0s, on_delete: keep"}
	fleetTest(t, 3, setup, func(t *testing.T, f *fleet) {
		ownerOf := func(ref content.Ref) *pool {
			return f.members[slices.IndexFunc(f.members, func(w *pool) bool { return w.cluster.Router.Owns(ref) })]
		}
		var images []*origintest.Image
		for i := range 9 {
			spec := origintest.Spec{Seed: uint64(i), Layers: slices.Repeat([]origintest.Layer{{Size: 1000, Form: origintest.Raw}}, 4)}
			images = append(images, f.hub.PutImage(repo, fmt.Sprint(i), spec))
			name := content.Ref{Registry: "docker.io", Repo: repo}.Repository()
			ownerOf(name).get(manifestPath(fmt.Sprint(i))).is(t, http.StatusOK)
			for _, blob := range images[i].Blobs { // a member that has seen the tag would keep a copy, and serve it to the others
				ownerOf(name.Blob(blob.Digest)).get(blobPath(blob.Digest)).is(t, http.StatusOK)
			}
		}
		f.hub.When(origintest.Repo(repo)).Status(http.StatusUnauthorized)
		f.members[0].pulls("0", images[0])
		time.Sleep(time.Minute) // all members learn of the denial
		for i := 1; i < 6; i++ {
			f.members[(i+1)%3].pulls(fmt.Sprint(i), images[i])
		}
		f.members[1].pulls(images[6].Top.Digest.String(), images[6])
		for _, w := range f.members {
			for _, blob := range images[8].Variants[0].Layers { // no rule keeps this tag
				w.get(blobPath(blob.Digest)).is(t, http.StatusForbidden)
			}
		}
		f.hub.Heal()
		f.hub.When().Status(http.StatusServiceUnavailable)
		f.members[2].pulls("7", images[7])
	})
}
