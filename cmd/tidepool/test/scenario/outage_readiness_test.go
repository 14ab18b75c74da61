package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// podsOf returns a list of images with the digests that pods report.
func podsOf(images ...string) inuse.ListOrder {
	o := inuse.ListOrder{Images: images, Details: map[string]inuse.ImageDetails{}}
	for _, image := range images {
		o.Details[image] = inuse.ImageDetails{Observed: true}
	}
	return o
}

func TestDeletionOfAListedTagIsReportedWithinADay(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		one := o.PutImage(repo, "1", origintest.Spec{})
		list := podsOf(running("1", one), running("2", o.PutImage(repo, "2", origintest.Spec{Seed: 1})))
		w := inBubble(t, o)
		w.replacesList(list)
		time.Sleep(2 * time.Hour)
		w.survives("2 of 2")
		o.Untag(repo, "1")
		time.Sleep(aDay)
		w.survives("1 of 2, withdrawn upstream")
		w.replacesList(list)
		w.survives("1 of 2, withdrawn upstream")
		o.Tag(repo, "1", one.Top.Digest)
		w.replacesList(list)
		time.Sleep(time.Minute)
		w.survives("2 of 2")
	})
}

func TestPodIsSafeIfItsTagPulls(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.RequireToken(origintest.TokenServer{})
		o.PutImage(repo, "1", origintest.Spec{})
		secret := o.PutImage("team/secret", "1", origintest.Spec{Seed: 1})
		o.Private("team/secret")
		foreign := content.Sum([]byte("imported on the node")).String()
		w := inBubble(t, o)
		w.replacesList(podsOf("app:1@"+foreign, "import-2026@"+foreign, "other.test/app@"+foreign, "team/secret:1@"+secret.Top.Digest.String()))
		time.Sleep(time.Hour)
		w.survives("1 of 2, access denied")

		w.replacesList(inuse.ListOrder{Images: []string{"app:1@" + foreign}, Partial: true}) // a spec names this digest
		w.survives("1 of 3, withdrawn upstream, access denied")
	})
}

func TestImagesOfCallersAreCountedWithoutTheirNames(t *testing.T) {
	for _, isLocal := range []bool{false, true} {
		bubble(t, "", func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{})
			w := inBubble(t, o, plan{file: "access: {open: true}\nupstreams: {docker.io: {access: caller, cleartext_login: true}}",
				remoteAdmin: !isLocal})
			w.runs("1", image)
			w.replacesList(listOf("app:2@" + content.Sum(nil).String()))
			o.Forget()
			time.Sleep(2 * aDay)
			w.survives("0 of 2, caller credentials, caller credentials")
			if isShown := strings.Contains(string(w.admin("/api/v1/status").body), repo); isShown != isLocal {
				t.Errorf("status shows the names: %t; want that only for a reader who may see clients", isShown)
			}
			w.hasListed(0)
			if n := o.Count(); n > 0 {
				t.Errorf("%d background requests, want none without access_if_down", n)
			}
		})
	}
}

func TestNewSignatureRuleVerifiesImagesInUse(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		signed := o.PutImage(repo, "1", origintest.Spec{})
		key := newSigner(t, "key")
		key.signIn(o, repo, signed.Top.Digest)
		w := inBubble(t, o)
		w.runs("1", signed)
		w.runs("2", o.PutImage(repo, "2", origintest.Spec{Seed: 1}))
		time.Sleep(time.Minute)
		w.close()
		w.plan.file = `admit: {rules: [{on: "**", signed_by: [{key_file: ` + key.file + `}]}]}`
		w.open()
		w.survives("0 of 2, pending, pending")
		time.Sleep(time.Hour)
		w.survives("1 of 2, blocked")
		o.When().Status(http.StatusServiceUnavailable)
		w.runs("1", signed)
	})
}

func TestOnlyWhatNodesWouldPullIsCompleted(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"windows/amd64", "linux/arm/v5", "linux/arm/v6", "linux/arm64/v8"}})
		w := inBubble(t, o)
		w.replacesList(inuse.ListOrder{Images: []string{"app:1"}, Platforms: []string{"windows/amd64", "linux/arm/v7"},
			Details: map[string]inuse.ImageDetails{"app:1": {Platforms: []string{"linux/arm/v7", "linux/aarch64"}}}})
		time.Sleep(time.Minute)
		w.survives("1 of 1")
		for i, v := range image.Variants {
			if got := w.store.Holds(v.Layers[0].Digest); got != (i >= 2) {
				t.Errorf("%s is stored: %t; want only the best match for each node", v.Platform, got)
			}
		}
	})
}

func TestIndexWithoutItsAttestationsIsSafe(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		publishAttested(o, repo, "copied")
		w := inBubble(t, o)
		index, _ := content.ReadManifest(w.get(manifestPath("1"), "User-Agent", dockerModel.agent).body)
		o.Delete(repo, index.Manifests[3].Digest)
		time.Sleep(time.Minute)
		w.survives("1 of 1")
	})
}

func TestFailureOfALazyLoaderEarnsOneEarlierImage(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodHead} {
		bubble(t, method, func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o)
			earlier := o.PutImage(repo, "1", origintest.Spec{})
			w.runs("1", earlier)
			time.Sleep(time.Hour)
			moved := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
			w.resolvesTo("1", moved, asRuntime...)
			o.When().Status(http.StatusServiceUnavailable)
			w.get(blobPath(moved.Variants[0].Layers[0].Digest), "User-Agent", "soci-snapshotter/v0.11.1", "Range", "bytes=0-1").is(t, http.StatusBadGateway)
			w.why("app:1", nil, http.StatusOK, earlier.Top.Digest.String()) // which must not use up the retry
			w.do(method, manifestPath("1"), asRuntime...).has(t, "Docker-Content-Digest", earlier.Top.Digest.String())
			w.resolvesTo("1", moved, asRuntime...)
		})
	}
}

func TestPrivateImagesStayListedUntilAccessEnds(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: credentialsFor(t, o, "")})
		w.pulls("1", o.PutImage(repo, "1", origintest.Spec{}))
		expect := func(want int) {
			t.Helper()
			if ls := docOf[images.Images](t, w, "/api/v1/images").Images; len(ls) != want || len(listed(t, w, "repositories", nil)) != want {
				t.Errorf("ls has %+v, and the web UI %q; want %d each", ls, listed(t, w, "repositories", nil), want)
			}
		}
		time.Sleep(30 * time.Hour)
		expect(1)
		o.When(origintest.Manifest).Status(http.StatusForbidden)
		w.get(manifestPath("1")).is(t, http.StatusForbidden)
		expect(0)
	})
}

func TestCountIsExactOrLabeledWhileMembersRestart(t *testing.T) {
	testenv.Extended(t)
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 3, names: "direct", access: "anonymous", bucket: "none"})
		var list inuse.ListOrder
		for i := range 20 {
			name := fmt.Sprint("team/app", i)
			s.hub.PutImage(name, "1", origintest.Spec{Seed: uint64(i)})
			list.Images = append(list.Images, name+":1")
		}
		s.members[0].replacesList(list)
		s.settle()
		var isDone atomic.Bool
		go func() {
			defer isDone.Store(true)
			for _, w := range s.members[1:] {
				w.close()
				time.Sleep(time.Second)
				s.connect(&w.plan)
				w.open()
				time.Sleep(time.Second)
			}
		}()
		for ; !isDone.Load(); time.Sleep(50 * time.Millisecond) {
			r := docOf[health.Status](t, s.members[0], "/api/v1/status").Outage
			if isWrong := r != nil && r.InUse != 20; isWrong && (r.InUse > 20 || len(r.Silent) == 0) {
				t.Errorf("%d images in use, and no data from %q; want 20, or fewer with the missing members named", r.InUse, r.Silent)
			}
		}
		s.settle()
		s.members[0].survives("20 of 20")
	})
}
