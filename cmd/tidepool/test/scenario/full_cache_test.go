package scenario

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// fullCache is a server with a small disk and upstream credentials.
type fullCache struct {
	*pool
	*agingtest.Site
}

// onFullCache runs a test on a server that has been in use for two weeks.
func onFullCache(t *testing.T, name, file string, test func(*testing.T, fullCache)) {
	testenv.Slow(t)
	bubble(t, name, func(t *testing.T) {
		o := origintest.New()
		o.RequireToken(origintest.TokenServer{})
		o.Account("site", "secret")
		password := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
		file += "\nupstreams: {docker.io: {cleartext_login: true, credentials: [{username: site, password_file: " + password + "}]}}"
		w := inBubble(t, o, plan{file: file, flags: map[string][]string{"disk": {"8MiB"}}})
		request := func(method, path string) int { return w.do(method, path, asRuntime...).status }
		c := fullCache{w, &agingtest.Site{T: t, Origin: o, Budget: 8 << 20, Private: true, Request: request}}
		c.Age(14)
		test(t, c)
	})
}

func (c fullCache) useRegularly(images ...agingtest.Image) {
	c.Pull(images...)
	time.Sleep(day)
	c.Pull(images...)
	time.Sleep(time.Minute)
}

func namesOfImages(images []agingtest.Image) (names []string) {
	for _, x := range images {
		names = append(names, x.Repo+":"+x.Tag)
	}
	return names
}

func (c fullCache) keepListed(images ...agingtest.Image) {
	c.replacesList(listOf(namesOfImages(images)...))
	time.Sleep(5 * time.Minute)
}

func (c fullCache) pullInOutage(images ...agingtest.Image) {
	c.t.Helper()
	c.Origin.When().Status(http.StatusServiceUnavailable)
	c.Pull(images...)
}

func TestNewReleaseDisplacesEarlierOnes(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "every week", "", func(t *testing.T, c fullCache) {
		time.Sleep(7 * day)
		for week := range 4 {
			release := c.Publish("team/app", 20, 2)
			c.Pull(release...)
			for range 7 {
				if rate := c.HitRate(1, release...); rate < 100 {
					t.Fatalf("release %d gets %d %% hits, want 100 %%", week, rate)
				}
				time.Sleep(day)
			}
		}
	})
	onFullCache(t, "while regular images take all the protected room", "", func(t *testing.T, c fullCache) {
		c.useRegularly(c.Publish("team/old", 38, 2)...)
		release := c.Publish("team/app", 25, 2)
		c.HitRate(3, release...)
		if rate := c.HitRate(2, release...); rate < 100 {
			t.Errorf("after three pulls the release gets %d %% hits, want 100 %%", rate)
		}
	})
}

func TestRuntimesHeadRequestsCountAsUse(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		image := c.Publish("team/app", 1, 4)[0]
		c.Pull(image)
		for range 5 {
			c.Pull(c.Publish("team/ci", 10, 4)...)
			time.Sleep(time.Hour)
			c.Request(http.MethodHead, "/v2/team/app/manifests/"+image.Tag)
		}
		if n := c.Origin.Sent(image.Variants[0].Layers[0].Digest).Most(); n != 1 {
			t.Errorf("the layer was downloaded %d times, want once", n)
		}
		c.pullInOutage(image)
	})
}

func TestOnlyPinsDisplaceListedImages(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		listed := c.Publish("team/app", 36, 2)
		c.keepListed(listed...)
		fetched := c.Origin.Count(origintest.Blob, origintest.Repo("team/app"))
		for _, x := range c.Publish("team/ci", 13, 2) {
			c.Pull(x)
			c.Origin.Untag(x.Repo, x.Tag)
			time.Sleep(time.Hour)
			c.TryPull(x)
		}
		c.close()
		c.open()
		large := c.Publish("team/model", 1, 44)
		c.HitRate(3, large...)
		time.Sleep(2 * time.Hour)
		c.Pull(listed...)
		if n := c.Origin.Count(origintest.Blob, origintest.Repo("team/app")) - fetched; n > 0 {
			t.Errorf("%d blobs of listed images were evicted, want none", n)
		}
		ends, _ := c.warms(admin.WarmOrder{Images: namesOfImages(large), Pin: true})
		if len(c.store.Pins()) != 1 {
			t.Fatalf("want the pin to displace listed images: %+v", ends)
		}
		time.Sleep(7 * day)
		if r := c.status(t).Outage; r.Important != 36 || r.ImportantAtRisk["no room"] != 14 || r.AtRisk[0].Use != "listed" {
			t.Errorf("want each listed image counted once, and room for 22 in four fifths of the rest: %+v", r)
		}
	})
}

func TestWarmedImagesStayAmongOneOffs(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		c.Pull(c.Publish("team/ci", 50, 2)...)
		images := c.Publish("team/app", 15, 2)
		c.warms(admin.WarmOrder{Images: namesOfImages(images)})
		c.pullInOutage(images...)
	})
}

func TestFetchedSignaturesArePartOfTheImage(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		image := c.Publish(repo, 1, 2)[0]
		tag := content.AttachedTags(image.Top.Digest)[1]
		signature := c.Origin.PutImage(repo, tag, largeImage(1, 100<<10))
		bundle := origintest.Synthetic(2, 100<<10)
		referrer := c.Origin.PutArtifact(repo, image.Top.Descriptor, "application/x.signature", bundle)
		unread := c.Origin.PutArtifact(repo, image.Top.Descriptor, "application/x.sbom", origintest.Synthetic(3, 100<<10))
		verify := func() {
			t.Helper()
			for _, path := range []string{
				manifestPath(tag), blobPath(signature.Variants[0].Layers[0].Digest),
				"/v2/" + repo + "/referrers/" + image.Top.Digest.String(), digestPath(referrer.Top.Digest), blobPath(bundle.Digest()),
			} {
				c.get(path, "User-Agent", "cosign/v3").is(t, http.StatusOK)
			}
		}
		c.useRegularly(image)
		verify()
		time.Sleep(time.Minute)
		for range 3 {
			c.HitRate(15, c.Publish("team/popular", 1, 45)...)
		}
		c.close() // the memory tier must not help
		c.open()
		c.pullInOutage(image)
		verify()
		if c.Origin.Count(origintest.Of(unread.Top.Digest)) > 0 {
			t.Error("a referrer that no client reads was fetched")
		}
	})
}

func TestBackgroundRequestsFollowRepositoriesNotOneOffs(t *testing.T) {
	testenv.Extended(t)
	for name, file := range map[string]string{"defaults": "", "without completion": "in_use: {complete: never}"} {
		onFullCache(t, name, file, func(t *testing.T, c fullCache) {
			builds := c.Publish("team/ci", 150, 2)
			c.Pull(builds...)
			c.Origin.Forget()
			c.close()
			c.open()
			time.Sleep(3 * day)
			for _, x := range builds {
				asked := c.Origin.Count(origintest.Ref(x.Tag)) + c.Origin.Count(origintest.Of(x.Top.Digest))
				if asked > 0 && !c.store.Holds(x.Variants[0].Layers[0].Digest) {
					t.Errorf("the evicted %s caused %d requests, want none", x.Tag, asked)
				}
			}
			t.Logf("%d requests a day", c.Origin.Count()/3)
			if n := c.Origin.Count() / 3; n > 60 || c.Origin.Count(origintest.Blob) > 0 {
				t.Errorf("%d requests a day and %d for blobs, want at most 30 for each of two repositories", n, c.Origin.Count(origintest.Blob))
			}
			if r := c.status(t).Outage; r.InUse > 50 || r.Safe != r.InUse {
				t.Errorf("want only the stored images in the report, got %+v", r)
			}
		})
	}
}

func TestEvictedImageBecomesRegularWithItsNextUse(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		image := c.Publish("team/nightly", 1, 4)[0]
		c.Pull(image)
		c.Pull(c.Publish("team/ci", 30, 4)...)
		time.Sleep(day)
		if c.store.Holds(image.Variants[0].Layers[0].Digest) {
			t.Fatal("want the one-off evicted")
		}
		c.Request(http.MethodHead, "/v2/team/nightly/manifests/"+image.Tag)
		time.Sleep(time.Minute)
		c.Pull(c.Publish("team/ci", 30, 4)...)
		c.pullInOutage(image)
	})
}

func TestConfirmationsArePacedAndDoNotWaitForDownloads(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		c.Origin.When(origintest.Blob, origintest.Repo("team/slow")).Pace(200)
		c.keepListed(c.Publish("team/slow", 1, 20)...)
		const repos = 30
		for i := range repos {
			image := c.Publish(fmt.Sprint("team/app", i), 1, 0.1)[0]
			c.Request(http.MethodHead, "/v2/"+image.Repo+"/manifests/"+image.Tag)
		}
		c.Origin.Forget()
		confirmed := func() int {
			return len(slices.DeleteFunc(c.Origin.Requests(origintest.Manifest, origintest.HEAD), func(r origintest.Request) bool {
				return r.Status != http.StatusOK
			}))
		}
		time.Sleep(10 * time.Second)
		early := confirmed()
		time.Sleep(2 * time.Minute)
		if early > 10 || confirmed() < repos {
			t.Errorf("%d confirmations after ten seconds and %d after two minutes, want at most 10 and then %d", early, confirmed(), repos)
		}
	})
}

func TestDeletedRepositoryDoesNotDelayConfirmations(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		c.Pull(c.Publish("team/deleted", 200, 0.02)...)
		time.Sleep(time.Hour)
		c.Origin.When(origintest.Repo("team/deleted")).Status(http.StatusNotFound)
		c.Origin.Forget()
		heads := func(repo string) int { return len(c.Origin.Requests(origintest.HEAD, origintest.Repo(repo))) }
		for began := time.Now(); heads("team/deleted") < 10; time.Sleep(10 * time.Second) {
			if time.Since(began) > day {
				t.Fatal("the deleted repository was not confirmed within a day")
			}
		}
		image := c.Publish("team/new", 1, 0.1)[0]
		c.Request(http.MethodHead, "/v2/"+image.Repo+"/manifests/"+image.Tag)
		before := heads(image.Repo)
		time.Sleep(2 * time.Minute)
		if heads(image.Repo) == before {
			t.Error("another repository was not confirmed within two minutes")
		}
	})
}

func TestRegistriesAreCompletedIndependently(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		slow := origintest.New()
		quick := origintest.New()
		network := new(origintest.Net)
		origintest.ServeIn(t, network, "quay.test:80", quick)
		w := inBubble(t, slow, plan{net: network, registries: map[string]string{"docker.io": "http://hub.test", "quay.io": "http://quay.test"}})
		slow.When(origintest.Blob).Pace(10 << 10)
		w.resolvesTo("1", slow.PutImage(repo, "1", largeImage(1, 8<<20)), asRuntime...)
		time.Sleep(time.Minute)
		quick.PutImage(repo, "1", origintest.Spec{})
		w.head(manifestPath("1")+"?ns=quay.io", asRuntime...).is(t, http.StatusOK)
		time.Sleep(30 * time.Second)
		w.survives("1 of 2, pending")
	})
}

func TestPlatformCountsByItsLayers(t *testing.T) {
	for name, readsAll := range map[string]bool{"all manifests and one layer": true, "one manifest and no layer": false} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64", "linux/s390x"}})
			w := inBubble(t, o)
			w.resolvesTo("1", image, asRuntime...)
			w.get(digestPath(image.Top.Digest), asRuntime...).is(t, http.StatusOK)
			for i, v := range image.Variants {
				if readsAll || i == 1 {
					w.get(digestPath(v.Manifest.Digest), asRuntime...).is(t, http.StatusOK)
					time.Sleep(time.Second)
				}
			}
			if readsAll {
				w.get(blobPath(image.Variants[1].Layers[0].Digest), asRuntime...).is(t, http.StatusOK)
			}
			time.Sleep(time.Hour)
			for i, v := range image.Variants {
				if got := w.store.Holds(v.Config.Digest); got != (i == 1) {
					t.Errorf("platform %d was completed: %t, want only the node's", i, got)
				}
			}
		})
	}
}

func TestOutageFigureCountsEvictedOneOffs(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		time.Sleep(2 * day)
		const oneOffs = 30
		c.Pull(c.Publish("team/ci", oneOffs, 4)...)
		for _, pause := range []time.Duration{time.Minute, time.Hour} { // before and after their records are retired
			time.Sleep(pause)
			if r, _ := c.store.InUse().Report(t.Context(), 0); r.Evicted == 0 || r.InUse+r.Evicted < oneOffs || len(r.ImportantAtRisk) > 0 {
				t.Errorf("after %v, the report is %+v, want all %d images in it, and no alert", pause, r, oneOffs)
			}
		}
	})
}
