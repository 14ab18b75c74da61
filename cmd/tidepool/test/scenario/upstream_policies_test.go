package scenario

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestHarborPolicyDeniesOneImageUntilItIsLifted(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		vulnerable := o.PutImage(repo, "1", origintest.Spec{})
		sound := o.PutImage(repo, "2", origintest.Spec{Seed: 1})
		var isScanned atomic.Bool
		network := new(origintest.Net)
		listener, err := network.Listen("hub.test:80")
		if err != nil {
			t.Fatal(err)
		}
		harbor := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			isVulnerable := strings.HasSuffix(r.URL.Path, "/manifests/1") || strings.HasSuffix(r.URL.Path, vulnerable.Top.Digest.String())
			if isVulnerable && isScanned.Load() {
				http.Error(w, `{"errors": [{"code": "PROJECTPOLICYVIOLATION", "message": "image with 3 vulnerabilities"}]}`, http.StatusPreconditionFailed)
				return
			}
			o.ServeHTTP(w, r)
		})}
		go func() { _ = harbor.Serve(listener) }() // until Close
		t.Cleanup(func() { _ = harbor.Close() })
		w := fill(t, plan{net: network})
		w.pulls("1", vulnerable)
		w.pulls("2", sound)

		isScanned.Store(true)
		time.Sleep(2 * time.Hour)
		for _, name := range []string{"1", "1", vulnerable.Top.Digest.String()} {
			a := w.get(manifestPath(name))
			a.is(t, http.StatusForbidden)
			wantTexts(t, string(a.body), "3 vulnerabilities")
		}
		w.pulls("2", sound)

		isScanned.Store(false)
		time.Sleep(time.Minute)
		w.pulls("1", vulnerable)
	})
}

func TestSecondEndpointDoesNotBypassTheCentralQuarantine(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		central := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', age: 1h}]}\n"})
		central.pulls("0", o.PutImage(repo, "0", origintest.Spec{Seed: 1}))
		time.Sleep(time.Hour) // what the repository has when it is first seen is admitted
		img := o.PutImage(repo, "1", origintest.Spec{})
		site := siteOf(t, central, 0, func(p *plan) {
			clear(p.registries)
			p.file += "upstreams: {docker.io: {endpoints: ['" + central.url + "', 'http://hub.test']}}\n"
		})
		for _, name := range []string{"1", img.Top.Digest.String()} {
			site.get(manifestPath(name)).is(t, http.StatusForbidden)
		}
		time.Sleep(2 * time.Hour)
		site.pulls("1", img)
	})
}

func TestRefreshAndWhyNameTheEndpointThatAnswered(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		registry, mirror := origintest.New(), origintest.New()
		old := mirror.PutImage(repo, "1", origintest.Spec{})
		registry.PutImage(repo, "1", origintest.Spec{Seed: 1})
		onlyAtRegistry := registry.PutImage(repo, "2", origintest.Spec{Seed: 2})
		p := plan{net: new(origintest.Net), registries: map[string]string{}}
		p.file = "upstreams: {docker.io: {endpoints: ['http://mirror.test', 'http://hub.test']}}\n"
		origintest.ServeIn(t, p.net, "mirror.test:80", mirror)
		w := inBubble(t, registry, p)
		for _, c := range []struct {
			tag, endpoint string
			img           *origintest.Image
		}{{"1", "http://mirror.test", old}, {"2", "http://hub.test", onlyAtRegistry}} {
			w.pulls(c.tag, c.img)
			wantTexts(t, w.explains("app:"+c.tag, "current", c.img).Reasons[0], c.endpoint)
			wantTexts(t, string(w.get("/why?image=app:"+c.tag).body), c.endpoint)
			if got := w.refreshes("app:" + c.tag).Endpoint; got != c.endpoint {
				t.Errorf("the refresh of %s names %q, want %s", c.tag, got, c.endpoint)
			}
		}
	})
}

func TestOneBrokenBlobKeepsNoOtherImageFromBeingCompleted(t *testing.T) {
	t.Parallel()
	for _, brokenTag := range []string{"1", "2"} { // whichever is completed first
		bubble(t, brokenTag, func(t *testing.T) {
			o := origintest.New()
			for seed, tag := range []string{"1", "2"} {
				layer := o.PutImage(repo, tag, origintest.Spec{Seed: uint64(seed)}).Variants[0].Layers[0]
				if tag == brokenTag {
					o.When(origintest.Of(layer.Digest)).Status(http.StatusInternalServerError)
				}
			}
			w := inBubble(t, o)
			w.replacesList(listOf("app:1", "app:2"))
			time.Sleep(40 * time.Second)
			w.survives("1 of 2, upstream unavailable")
		})
	}
}
