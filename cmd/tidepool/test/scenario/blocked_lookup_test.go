package scenario

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// stopsContainerd checks that only the lookups of containerd's resolver at a mirror get the status after which it tries no other host.
func (w *pool) stopsContainerd(registry, reason, path string) {
	w.t.Helper()
	mirrored := path + "?ns=" + registry
	for _, c := range []struct{ method, path, agent, want string }{
		{http.MethodHead, mirrored, containerdModel.agent, "300 "},
		{http.MethodHead, mirrored, buildKitModel.agent, "300 "},
		{http.MethodHead, mirrored, dockerModel.agent, "300 "},
		{http.MethodGet, mirrored, containerdModel.agent, "300 "}, // behind Varnish
		{http.MethodHead, mirrored, "acme-node/1", "300 "},        // set in hosts.toml
		{http.MethodGet, path, "acme-node/1", "403 "},
		{http.MethodGet, mirrored, "go-containerregistry/v0.22.1", "403 "},
		{http.MethodHead, path, containerdModel.agent, "403 "},
		{http.MethodHead, mirrored, podmanModel.agent, "403 "},
		{http.MethodHead, mirrored, "tidepool/1.6.0", "403 "},
	} {
		res, err := w.ask(w.t.Context(), c.method, c.path, "User-Agent", c.agent)
		check(w.t, err)
		check(w.t, res.Body.Close())
		if !strings.HasPrefix(res.Status, c.want+reason) {
			w.t.Errorf("%s %s by %s: got %s, want %s", c.method, c.path, c.agent, res.Status, c.want+reason)
		}
	}
}

func TestBlocksStopContainerd(t *testing.T) {
	for reason, file := range map[string]string{
		"recalled: GHSA-1": "",
		"not approved":     quarantineAll,
		"not signed":       "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + newSigner(t, "key.pub").file + "}]}]}",
	} {
		bubble(t, reason, func(t *testing.T) {
			o, network := origintest.New(), new(origintest.Net)
			image := o.PutImage(repo, "1", origintest.Spec{})
			w := inBubble(t, o, plan{net: network, file: file})
			if file == "" {
				w.recall("app", image.Top.Digest.String(), "")
			}
			w.stopsContainerd("docker.io", reason, manifestPath("1"))
			w.stopsContainerd("docker.io", reason, digestPath(image.Top.Digest))
			if metrics := string(w.admin("/metrics").body); strings.Contains(metrics, `"300"`) || strings.Contains(metrics, `"3xx"`) {
				t.Error("the metrics count a denial as a redirect")
			}

			// A site's clients that may push must not get the 404 that lets a push continue.
			site := fill(t, plan{net: network, registries: map[string]string{"docker.io": w.url},
				flags: map[string][]string{"listen": {"127.0.0.1:6000"}, "admin": {"127.0.0.1:6001"}},
				file:  "access: {open: true}\nupstreams: {docker.io: {push: true}}"})
			site.do(http.MethodHead, manifestPath("1")+"?ns=docker.io", asRuntime...).is(t, http.StatusMultipleChoices)
		})
	}
}

func TestOtherFailuresLetContainerdFallBack(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: quarantineAll})
		for name, status := range map[string]int{"denied": 403, "limited": 429, "missing": 404, "down": 503} {
			o.When(origintest.Repo("team/" + name)).Status(status)
			if a := w.do(http.MethodHead, at("team/"+name, "1")+"?ns=docker.io", asRuntime...); a.status < http.StatusBadRequest {
				t.Errorf("%s: got %v, want an error status", name, a)
			}
		}
	})
}

func TestBlocksStopContainerdAtEveryMember(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	cached := o.PutImage(repo, "1", origintest.Spec{})
	members := membersOf(t, o, 3, "access: {open: true}\nupstreams: {apps.test: {type: hosted}}")
	pushed := members[0].image("apps.test/app", "1", "a layer")
	members[0].recall("apps.test/app", content.Sum(pushed).String(), "")
	members[0].recall("app", cached.Top.Digest.String(), "")
	for _, w := range members {
		w.stopsContainerd("docker.io", "recalled", manifestPath("1"))
		w.stopsContainerd("apps.test", "recalled", at("apps.test/app", "1"))
	}
}
