package scenario

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const keepsNewest = `access: {open: true}
default_upstream: apps.test
upstreams: {apps.test: {type: hosted}}
hosts: {apps.example: apps.test}
push: {untagged: 10m, rules: [{on: apps.test/**, newest: 1}]}
`

// Names are resolved before any store sees them. TestListedImagesStayOnEverySite has the stores.
func TestRetentionKeepsListedImagesUnderAnyName(t *testing.T) {
	testenv.Slow(t)
	for name, file := range map[string]string{
		"": keepsNewest, "any_upstream": keepsNewest + "any_upstream: true",
		"a stand-in": strings.Replace(keepsNewest, "hosts: {", "hosts: {'*': apps.test, ", 1),
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			o.PutImage(repo, "1", origintest.Spec{})
			w := inBubble(t, o, plan{file: file})
			names := []string{"127.0.0.1:5000/team/app:0@", "balancer.example/team/app:1", "apps.example/team/app:2",
				"balancer.example/apps.test/team/app:3", "renamed.example/other@"}
			var images [][]byte
			for n := range len(names) + 2 {
				images = append(images, w.image("apps.test/team/app", strconv.Itoa(n), strconv.Itoa(n)))
			}
			names[0] += content.Sum(images[0]).String()
			names[4] += content.Sum(images[4]).String()
			w.replacesList(listOf(names...))
			w.send(http.MethodDelete, "/v2/team/app/manifests/0", nil).is(t, http.StatusAccepted)
			time.Sleep(time.Hour)
			w.has("team/app/manifests/"+content.Sum(images[0]).String(), images[0])
			for n := 1; n < len(names); n++ {
				w.has("team/app/manifests/"+strconv.Itoa(n), images[n])
			}
			w.get("/v2/team/app/manifests/5").is(t, http.StatusNotFound)
		})
	}
}

func TestListedImagesStayOnEverySite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, briefRule, func(t *testing.T, s *hostingSite) {
		byDigest := digestOfManifest(s.next().image(ciRepo, "by-digest", "by digest"))
		s.next().image(ciRepo, "by-tag", "by tag")
		s.next().image(ciRepo, "idle", "idle")
		s.next().replacesList(listOf(ciRepo+":by-tag", ciRepo+"@"+byDigest))
		time.Sleep(6 * time.Minute)
		s.wantExisting(true, "by-tag", "by-digest")
		s.wantExisting(false, "idle")
	})
}

// Only a server with a bucket has lists that it must read first.
func TestRetentionWaitsUntilTheListsAreRead(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		storage := new(deployed.MemoryBucket)
		storage.IsDown.Store(true)
		w := inBubble(t, origintest.New(), withBucket(storage, plan{file: "access: {open: true}\nupstreams: {docker.io: {push: true}}\n" +
			"push: {untagged: 10m, rules: [{on: '**', newest: 1}]}"}))
		w.image("docker.io/"+repo, "1", "old")
		w.image("docker.io/"+repo, "2", "new")
		for _, want := range []int{2, 1} {
			time.Sleep(5 * time.Minute)
			if got := len(w.store.PinsOf(cache.PushOwner)); got != want {
				t.Errorf("%d tags, want %d: both while the bucket is down, and then the newest", got, want)
			}
			storage.IsDown.Store(false)
		}
	})
}

func TestListsSendUpstreamOnlyWhatAPullWould(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.PutImage(repo, "1", origintest.Spec{})
		o.PutImage("secret/app", "1", origintest.Spec{Seed: 1})
		w := inBubble(t, o, plan{file: "access: {rules: [{who: anyone, may: admin}, {who: anyone, deny: pull, on: docker.io/secret/**}, " +
			"{who: 'network:10.9.0.0/16', may: pull}, {who: anyone, deny: pull}]}"})
		doc := w.replacesList(listOf("127.0.0.1:5000/library/app:1", "secret/app:1", "secret/app:none", "other.example/team/private:1"))
		if doc.Listed != 1 || len(doc.Skipped) != 3 || doc.Skipped[0].Error != doc.Skipped[1].Error {
			t.Errorf("got %+v, want one image listed, and the same reason for both denied tags", doc)
		}
		time.Sleep(time.Minute)
		if doc := w.replacesList(listOf("balancer.example/library/app:1")); doc.Listed != 1 {
			t.Errorf("got %+v, want the image that is already cached under this path", doc)
		}
		if n := o.Count(origintest.Repo("secret/app")) + o.Count(origintest.Repo("team/private")); n > 0 {
			t.Errorf("%d requests for denied images and those of another registry, want none", n)
		}
	})
}

func TestEverySharedListIsDeclared(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var declared []string
	for _, kind := range shared.Kinds {
		if kind.List != "" {
			declared = append(declared, kind.List)
		}
	}
	if got := shared.Union(membersOf(t, origintest.New(), 1, "")[0].host.Lists.Names()); !slices.Equal(got, shared.Union(declared)) {
		t.Errorf("a member shares %v, but shared.Kinds declares %v", got, shared.Union(declared))
	}
}

func TestStandInKeepsWhatNodesPullUnderShortNames(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{registries: map[string]string{},
			file: strings.Replace(keepsNewest, "hosts: {", "well_known: false\nhosts: {'*': apps.test, ", 1)})
		redis := w.image("apps.test/library/redis", "7", "redis")
		w.replacesList(listOf("redis:7", "docker.io/nginx:7"))
		nginx := w.image("apps.test/library/nginx", "7", "pushed after the list")
		for _, name := range []string{"apps.test/library/redis", "apps.test/library/nginx"} {
			w.image(name, "unlisted", "old")
			w.image(name, "8", "new")
		}
		time.Sleep(time.Hour)
		w.has("library/redis/manifests/7", redis)
		w.has("library/nginx/manifests/7", nginx)
		w.has("library/nginx/manifests/unlisted", nil)

		if why := w.admin("/api/v1/why?image=redis:7"); !strings.Contains(string(why.body), content.Sum(redis).String()) {
			t.Errorf("why reports %s, want the image that nodes get", why.body)
		}
		recall := fmt.Sprintf(`{"images":["docker.io/nginx@%s"],"because":"a test"}`, content.Sum(nginx))
		if a := w.order(http.MethodPost, "/api/v1/recall", recall); !strings.Contains(string(a.body), `"known":true`) {
			t.Errorf("recall reports %s, want it to know the image", a.body)
		}
	})
}
