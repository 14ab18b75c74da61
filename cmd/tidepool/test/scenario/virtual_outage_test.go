package scenario

import (
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// behindCorp starts a server whose default upstream is virtual: corp.test with some settings, and then docker.io, which has app:1.
func behindCorp(t *testing.T, settings string) (w *pool, corp *origintest.Origin, image *origintest.Image) {
	corp = origintest.New()
	hub := origintest.New()
	p := plan{net: new(origintest.Net), registries: map[string]string{"docker.io": "http://hub.test", "corp.test": "http://corp.test"},
		file: "default_upstream: all\nupstreams: {all: {type: virtual, of: [corp.test, docker.io]}, corp.test: {" + settings + "}}"}
	origintest.ServeIn(t, p.net, "corp.test:80", corp)
	return inBubble(t, hub, p), corp, hub.PutImage(repo, "1", origintest.Spec{})
}

func TestCommandsReachPublicImagesBehindCallersRegistry(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		w, corp, image := behindCorp(t, "access: caller, cleartext_login: true, denied_is_missing: true")
		corp.RequireToken(origintest.TokenServer{})
		corp.Private()
		w.explains(repo+":1", "current", image)
		if doc := w.refreshes(repo + ":1"); doc.Served != image.Top.Digest.String() {
			t.Errorf("got %+v, want the image of docker.io", doc)
		}
		ends, _ := w.warms(admin.WarmOrder{Images: []string{repo + ":1"}, Pin: true})
		ended(t, ends, appTag, "fetched", "")
		time.Sleep(12 * aDay) // longer than the way to an image is remembered that is no longer stored
		corp.When().Status(http.StatusServiceUnavailable)
		w.runs("1", image)
	})
}

func TestRoutesOfTheLastReleaseAreFollowed(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w, corp, image := behindCorp(t, "")
		corp.When().Status(http.StatusServiceUnavailable)
		w.get(manifestPath("1")).is(t, http.StatusBadGateway)
		w.store.LeaveHint("all/"+repo+":1", "docker.io/"+repo)
		w.runs("1", image)
	})
}

func TestRoutesAreForgottenWithTheirImages(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w, _, image := behindCorp(t, "")
		w.runs("1", image)
		w.order(http.MethodPost, "/api/v1/purge", `{"images":["`+appTag+`"]}`).is(t, http.StatusOK)
		time.Sleep(12 * aDay)
		if hint, ok := w.store.RouteList().Get(appTag); ok {
			t.Errorf("got %+v, want no route to a purged tag", hint)
		}
	})
}

// A request for a name that begins at a hosted registry is forwarded to a member that trusts the first one's check of the client.
func TestRulesApplyToForwardedVirtualNames(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	image := o.PutImage(repo, "1", origintest.Spec{})
	for _, w := range membersOf(t, o, 3, `
upstreams: {apps.test: {type: hosted}, all: {type: virtual, of: [apps.test, docker.io]}}
access: {rules: [{who: anyone, may: pull, on: "apps.test/**"}]}`) {
		for _, path := range []string{at("all/"+repo, "1"), "/v2/all/" + repo + "/blobs/" + image.Blobs[0].Digest.String()} {
			if a := w.get(path); a.status == http.StatusOK {
				t.Errorf("%s serves %s, want a denial: no rule allows docker.io", w.cluster.Name, path)
			}
		}
	}
}
