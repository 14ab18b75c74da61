package scenario

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// credentialsFor returns the configuration of docker.io with an account that o knows. more has further keys.
func credentialsFor(t *testing.T, o *origintest.Origin, more string) string {
	t.Helper()
	o.RequireToken(origintest.TokenServer{})
	o.Account("site", "secret")
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	return "upstreams: {docker.io: {cleartext_login: true, credentials: [{username: site, password_file: " + file + "}]" + more + "}}\n"
}

// TestRefusalOfEverythingIsAnOutage checks what clients, admission controllers and operators see.
func TestRefusalOfEverythingIsAnOutage(t *testing.T) {
	for _, status := range []int{401, 403, 404} {
		bubble(t, fmt.Sprint(status), func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{})
			sbom := o.PutArtifact(repo, image.Top.Descriptor, "application/spdx+json", origintest.Synthetic(1, 10))
			referrers, attestation := "/v2/"+repo+"/referrers/"+image.Top.Digest.String(), manifestPath("sha256-"+image.Top.Digest.Hex()+".att")
			w := inBubble(t, o)
			w.pulls("1", image)
			w.get(referrers).is(t, http.StatusOK)
			w.get(attestation).is(t, http.StatusNotFound)
			time.Sleep(time.Hour)
			o.When().Status(status)

			w.warns("app", "1", appTag+" may have changed: docker.io cannot be asked at present")
			w.pulls("1", image)
			w.get(attestation).is(t, http.StatusNotFound)
			if a := w.get(referrers); !strings.Contains(string(a.body), sbom.Top.Digest.String()) {
				t.Errorf("the referrers are %s, want the stored list", a.body)
			}
			w.get(manifestPath("unknown")).is(t, http.StatusBadGateway)
			w.hasVanished()
			for path, want := range map[string]string{
				"/healthz?verbose": "is down: it denies everything", "/api/v1/status": "it denies everything",
				"/metrics": `tidepool_upstream_endpoint_up{endpoint="http://hub.test",upstream="docker.io"} 0`,
			} {
				if body := string(w.admin(path).body); !strings.Contains(body, want) {
					t.Errorf("%s lacks %q: %.2000s", path, want, body)
				}
			}

			o.Heal()
			time.Sleep(time.Minute)
			w.warns("app", "1")
			if body := string(w.admin("/healthz?verbose").body); strings.Contains(body, "down") {
				t.Errorf("the outage is over, but health is %s", body)
			}
		})
	}
}

// TestOutageSelectsNoOtherRegistry checks that a 404 page from the first member of a virtual upstream does not let the second one decide
// what clients get.
func TestOutageSelectsNoOtherRegistry(t *testing.T) {
	for _, tag := range []string{"stored", "unknown"} {
		bubble(t, tag, func(t *testing.T) {
			first, second, network := origintest.New(), origintest.New(), new(origintest.Net)
			ours := first.PutImage(repo, "stored", origintest.Spec{})
			second.PutImage(repo, tag, origintest.Spec{Seed: 1})
			origintest.ServeIn(t, network, "second.test:80", second)
			w := inBubble(t, first, plan{net: network, registries: map[string]string{"one.test": "http://hub.test", "two.test": "http://second.test"},
				file: "default_upstream: all\nupstreams: {all: {type: virtual, of: [one.test, two.test]}}"})
			w.pulls("stored", ours)
			time.Sleep(time.Hour)
			first.When().Status(http.StatusNotFound).Header("Content-Type", "text/plain")
			w.get(manifestPath(tag)).is(t, map[string]int{"stored": http.StatusOK, "unknown": http.StatusBadGateway}[tag])
			if asked := second.Requests(); len(asked) > 0 {
				t.Errorf("the second registry was asked: %+v", asked)
			}
		})
	}
}

// TestLimitsForPrivateContent checks the table in docs/reference/behavior.md, for what the simulation's checker does not vary.
func TestLimitsForPrivateContent(t *testing.T) {
	testenv.Slow(t)
	changePassword := func(o *origintest.Origin, _ *pool) { o.Account("site", "another") }
	for name, x := range map[string]struct {
		keys  string
		begin func(*origintest.Origin, *pool)
		limit time.Duration // 0: none
	}{
		"offline":              {"", func(_ *origintest.Origin, w *pool) { w.registries().SetOffline("", true) }, 0},
		"rejected credentials": {"", changePassword, day},
		"with access_if_down":  {", access_if_down: 2d", changePassword, 3 * day},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			o.Private()
			image := o.PutImage(repo, "1", origintest.Spec{})
			w := inBubble(t, o, plan{file: credentialsFor(t, o, x.keys)})
			w.pulls("1", image)
			time.Sleep(30 * time.Hour)
			w.head(manifestPath("1")).is(t, http.StatusOK) // the last confirmation, which counts for all parts
			x.begin(o, w)
			time.Sleep(cmp.Or(x.limit, 3*day) - time.Minute)
			w.pulls("1", image)
			if x.limit == 0 {
				return
			}
			time.Sleep(2 * time.Minute)
			for _, later := range []func(){func() {}, func() { o.When().Status(503) }, func() { w.close(); w.open(); w.registries().SetOffline("", true) }} {
				later()
				for _, path := range []string{manifestPath("1"), digestPath(image.Top.Digest), blobPath(image.Blobs[0].Digest)} {
					if a := w.get(path); a.status == http.StatusOK {
						t.Errorf("%s is served after the limit", path)
					}
				}
			}
		})
	}
}

// TestConfirmationCreatesNoPermission has an image in use name a private blob of another repository.
func TestConfirmationCreatesNoPermission(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		secret := o.PutImage("team/secret", "1", origintest.Spec{})
		o.PutManifest(repo, "1", secret.Top.MediaType, secret.Top.Content)
		layer := secret.Variants[0].Layers[0].Digest
		o.When(origintest.Repo(repo), origintest.Blob).Status(http.StatusNotFound)
		w := inBubble(t, o, plan{file: credentialsFor(t, o, "")})
		w.get("/v2/team/secret/blobs/"+layer.String()).is(t, http.StatusOK)
		for range 3 {
			w.get(manifestPath("1"), asRuntime...).is(t, http.StatusOK)
			time.Sleep(9 * time.Hour)
		}
		w.get(blobPath(layer)).is(t, http.StatusNotFound)
		o.When().Status(http.StatusServiceUnavailable)
		if a := w.get(blobPath(layer)); a.status == http.StatusOK {
			t.Error("a manifest has given access to the blob of another repository")
		}
	})
}

// TestOutageInChain has a scanner at the central cache move a tag that a site runs.
func TestOutageInChain(t *testing.T) {
	for _, how := range []string{"401", "offline"} {
		bubble(t, how, func(t *testing.T) {
			o, network := origintest.New(), new(origintest.Net)
			running := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms})
			central := inBubble(t, o, plan{net: network})
			site := fill(t, plan{net: network, registries: map[string]string{"docker.io": central.url},
				flags: map[string][]string{"listen": {"127.0.0.1:6000"}, "admin": {"127.0.0.1:6001"}}})
			site.runs("1", running)
			o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms, Seed: 1})
			time.Sleep(time.Hour)
			central.get(manifestPath("1")).is(t, http.StatusOK)
			time.Sleep(time.Hour)
			if how == "offline" {
				central.registries().SetOffline("", true)
			} else {
				o.When().Status(http.StatusUnauthorized)
			}
			site.runs("1", running)
			if warnings := strings.Join(site.head(manifestPath("1"), asRuntime...).header["Warning"], "; "); !strings.Contains(warnings, "earlier image") ||
				!strings.Contains(warnings, "may have changed") {
				t.Errorf("the warnings are %q, want one about the earlier image and one about the outage", warnings)
			}
			site.hasVanished()
		})
	}
}

func TestDeadCDNIsReported(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		o.When(origintest.Blob).Status(http.StatusServiceUnavailable)
		for i, blob := range image.Blobs {
			w.get(blobPath(blob.Digest)).is(t, http.StatusBadGateway)
			time.Sleep(20 * time.Second)
			w.head(manifestPath(fmt.Sprint("typo", i))).is(t, http.StatusNotFound)
		}
		if body := string(w.admin("/healthz?verbose").body); !strings.Contains(body, "is down: it supplies no blobs") {
			t.Errorf("health does not report the blobs: %s", body)
		}
	})
}
