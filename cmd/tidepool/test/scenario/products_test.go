package scenario

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// productSite is a server in front of corp.test, which has the projects of habits.DenialBetweenPulls.
type productSite struct {
	*pool
	passwords atomic.Int64 // requests that sent one to the registry itself, not to its token server

	origin *origintest.Origin
	harbor *habits.Harbor // unused in front of Gitea
	login  []string       // the client's header
}

const (
	sharedAccount  = "cleartext_login: true, credentials: [{username: " + habits.User + ", password_file: PASSWORD}]"
	callersAccount = "cleartext_login: true, access: caller, access_for: 1m, access_if_down: 7d"
)

func newProductSite(t *testing.T, product, settings string, change ...func(*plan)) *productSite {
	s := &productSite{origin: origintest.New()}
	s.origin.RequireToken(origintest.TokenServer{})
	s.origin.Account(habits.User, habits.Password, "priv/app", "priv/other", "priv/third")
	for i, pull := range habits.DenialBetweenPulls {
		s.origin.PutImage(pull.Repo, "1", origintest.Spec{Seed: uint64(i)})
		if pull.Repo != "open/app" {
			s.origin.Private(pull.Repo)
		}
	}
	s.harbor = &habits.Harbor{Origin: s.origin}
	p := plan{net: new(origintest.Net), registries: map[string]string{}}
	p.file = "upstreams:\n  corp.test: {endpoints: 'http://corp.test', " + strings.Replace(settings, "PASSWORD", passwordFile(t), 1) + "}\n"
	model := map[string]http.Handler{"gitea": habits.Gitea{Origin: s.origin}, "harbor": s.harbor}[product]
	serveHandler(t, p.net, "corp.test:80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, _, isBasic := r.BasicAuth(); isBasic && r.URL.Path != "/token" {
			s.passwords.Add(1)
		}
		model.ServeHTTP(w, r)
	}))
	for _, f := range change {
		f(&p)
	}
	if strings.Contains(settings, "caller") {
		s.login = []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(habits.User+":"+habits.Password))}
	}
	s.pool = fill(t, p)
	return s
}

func passwordFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(habits.Password), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func serveHandler(t *testing.T, network *origintest.Net, address string, h http.Handler) {
	listener, err := network.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: h}
	go func() { _ = server.Serve(listener) }() // until Close
	t.Cleanup(func() { _ = server.Close() })
}

func (s *productSite) wants(repo string, status int) answered {
	s.t.Helper()
	a := s.get("/v2/corp.test/"+repo+"/manifests/1", s.login...)
	if a.status != status {
		s.t.Fatalf("%s: got %d %s, want %d", repo, a.status, a.body, status)
	}
	return a
}

func eachProductAndAccount(t *testing.T, test func(t *testing.T, s *productSite)) {
	for _, product := range []string{"gitea", "harbor"} {
		for name, settings := range map[string]string{"shared": sharedAccount, "caller": callersAccount} {
			bubble(t, product+"/"+name, func(t *testing.T) { test(t, newProductSite(t, product, settings)) })
		}
	}
}

func TestDeniedRepositoryAffectsNeitherAccountNorScheme(t *testing.T) {
	t.Parallel()
	eachProductAndAccount(t, func(t *testing.T, s *productSite) {
		for range 2 {
			for _, pull := range habits.DenialBetweenPulls {
				s.wants(pull.Repo, pull.Status)
			}
			time.Sleep(2 * time.Hour)
		}
		if n := s.passwords.Load(); n > 0 {
			t.Errorf("%d requests used Basic authentication, want only tokens", n)
		}
	})
}

func TestLostAccessWithdrawsOnlyThatRepository(t *testing.T) {
	t.Parallel()
	eachProductAndAccount(t, func(t *testing.T, s *productSite) {
		s.wants("priv/app", http.StatusOK)
		s.wants("priv/other", http.StatusOK)
		s.origin.Account(habits.User, habits.Password, "priv/other")
		time.Sleep(2 * time.Hour)
		s.wants("priv/app", http.StatusForbidden)
		s.wants("priv/other", http.StatusOK)
		s.origin.When().Status(http.StatusServiceUnavailable)
		time.Sleep(2 * time.Hour)
		s.wants("priv/other", http.StatusOK)
		if a := s.get("/v2/corp.test/priv/app/manifests/1", s.login...); a.status == http.StatusOK {
			t.Error("the denied image is served in an outage, want an error")
		}
	})
}

func TestHarborWithoutItsDatabaseIsAnOutage(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]string{"shared": sharedAccount, "caller": callersAccount} {
		bubble(t, name, func(t *testing.T) {
			s := newProductSite(t, "harbor", settings)
			s.wants("priv/app", http.StatusOK)
			s.harbor.IsDatabaseDown.Store(true)
			for range 3 {
				time.Sleep(20 * time.Hour) // in all, longer than images are served while a registry denies everything
				s.get("/v2/", s.login...)  // docker login
				s.wants("priv/app", http.StatusOK)
				s.wants("priv/other", http.StatusBadGateway)
			}
			s.harbor.IsDatabaseDown.Store(false)
			time.Sleep(20 * time.Second) // the anonymous tokens of the outage are still valid
			s.wants("priv/other", http.StatusOK)
			s.wants("priv/app", http.StatusOK)
		})
	}
}

func TestVirtualUpstreamPassesHarborOnlyForWhatItLacks(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		next := origintest.New()
		images := map[string]*origintest.Image{}
		for _, repo := range []string{"priv/app", "alpine", habits.MissingProject + "/app"} {
			images[repo] = next.PutImage(repo, "1", origintest.Spec{Seed: 99})
		}
		s := newProductSite(t, "harbor", sharedAccount+", denied_is_missing: true", func(p *plan) {
			origintest.ServeIn(t, p.net, "next.test:80", next)
			p.file += "  next.test: {endpoints: 'http://next.test'}\n  all.test: {type: virtual, of: [corp.test, next.test]}\n"
		})
		for _, repo := range []string{"alpine", habits.MissingProject + "/app"} {
			s.head("/v2/all.test/"+repo+"/manifests/1").has(t, "Docker-Content-Digest", images[repo].Top.Digest.String())
			s.get("/v2/all.test/"+repo+"/referrers/"+images[repo].Top.Digest.String()).is(t, http.StatusOK)
			s.get("/v2/corp.test/"+repo+"/referrers/"+images[repo].Top.Digest.String()).is(t, http.StatusOK)
		}
		s.harbor.IsDatabaseDown.Store(true)
		s.head("/v2/all.test/priv/app/manifests/1").is(t, http.StatusBadGateway)
		s.harbor.IsDatabaseDown.Store(false)
		time.Sleep(20 * time.Second)
		own := s.wants("priv/app", http.StatusOK).header.Get("Docker-Content-Digest")
		s.head("/v2/all.test/priv/app/manifests/1").has(t, "Docker-Content-Digest", own)
	})
}

func TestCredentialsThatWorkedAreRetriedWithinSeconds(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		s := newProductSite(t, "harbor", sharedAccount)
		s.wants("priv/app", http.StatusOK)
		s.harbor.IsLocked.Store(true)
		s.wants("priv/other", http.StatusBadGateway)
		s.harbor.IsLocked.Store(false)
		time.Sleep(6 * time.Second)
		s.wants("priv/other", http.StatusOK)
	})
}

func TestExpiredRobotIsRetriedTooRarelyToBeLockedOut(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		s := newProductSite(t, "harbor", sharedAccount)
		s.wants("priv/app", http.StatusOK)
		s.origin.Account(habits.User, "another")
		s.origin.RevokeTokens()
		for range 100 {
			wantTexts(t, string(s.wants("priv/other", http.StatusBadGateway).body), "rejected")
			s.wants("open/app", http.StatusOK)
			s.wants("priv/app", http.StatusOK)
			time.Sleep(6 * time.Second)
		}
		if n := s.harbor.FailedLogins.Load(); n > 5 {
			t.Errorf("%d logins failed in ten minutes, want at most 5: at first, and after pauses of 5s, 1m, 2m and 4m", n)
		}
	})
}

func TestCallerWithAnExpiredRobotStillGetsPublicImages(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		s := newProductSite(t, "harbor", callersAccount)
		s.origin.Account(habits.User, "another")
		s.origin.PutImage("open/other", "1", origintest.Spec{Seed: 99})
		s.wants("open/app", http.StatusOK)
		s.wants("priv/app", http.StatusForbidden)
		s.wants("open/other", http.StatusOK)
	})
}

func TestCallersGetTheReasonOfHarborsPolicy(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		p := plan{net: new(origintest.Net), file: "upstreams: {docker.io: {access: caller, cleartext_login: true}}"}
		serveHandler(t, p.net, "hub.test:80", withSignaturePolicy(o, "/manifests/1"))
		a := fill(t, p).get(manifestPath("1"))
		a.is(t, http.StatusForbidden)
		wantTexts(t, string(a.body), "not signed")
	})
}

// withSignaturePolicy has Harbor's signature policy block the paths with some endings.
func withSignaturePolicy(next http.Handler, endings ...string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, ending := range endings {
			if strings.HasSuffix(r.URL.Path, ending) {
				http.Error(w, `{"errors": [{"code": "PROJECTPOLICYVIOLATION", "message": "not signed"}]}`, http.StatusPreconditionFailed)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func TestImageIsPinnedWithoutAttachmentsThatHarborBlocks(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{})
		sbom := o.PutArtifact(repo, image.Top.Descriptor, "application/spdx+json", origintest.Synthetic(1, 100))
		p := plan{net: new(origintest.Net)}
		serveHandler(t, p.net, "hub.test:80", withSignaturePolicy(o, sbom.Top.Digest.String(), ".sbom"))
		w := fill(t, p)
		ends, _ := w.warms(admin.WarmOrder{Images: []string{"app:1"}, Pin: true})
		end := ends["docker.io/"+repo+":1"]
		if !end.Pinned || len(end.Missing) != 2 {
			t.Errorf("got %+v, want a pin that lacks both attachments", ends)
		}
		o.When().Drop()
		w.pulls("1", image)
	})
}

func TestWarmFindsAPlatformInANestedIndex(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		inner := o.PutImage(repo, "inner", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		o.PutManifest(repo, "1", inner.Top.MediaType, origintest.Bytes(fmt.Appendf(nil,
			`{"schemaVersion": 2, "mediaType": %q, "manifests": [{"mediaType": %[1]q, "digest": %q, "size": %d}]}`,
			inner.Top.MediaType, inner.Top.Digest, inner.Top.Size)))
		w := inBubble(t, o)
		for platform, want := range map[string]string{"linux/s390x": "there is no image for linux/s390x", "linux/arm64": ""} {
			ends, _ := w.warms(admin.WarmOrder{Images: []string{"app:1"}, Platforms: []string{platform}, Referrers: "never"})
			if got := ends["docker.io/"+repo+":1"].Error; !strings.Contains(got, want) || (got == "") != (want == "") {
				t.Errorf("%s: got the error %q, want %q", platform, got, want)
			}
		}
		for i, variant := range inner.Variants {
			if got := o.Count(origintest.Of(variant.Layers[0].Digest), origintest.GET); got != i {
				t.Errorf("the layer for %s was fetched %d times, want %d", variant.Platform, got, i)
			}
		}
	})
}

// TestGooglesMirrorAsSecondEndpoint follows the recipe in docs/registries.md.
func TestGooglesMirrorAsSecondEndpoint(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../../../docs/registries.md")
	if err != nil {
		t.Fatal(err)
	}
	recipe := regexp.MustCompile("upstreams:[^`]*https://mirror.gcr.io[^`]*").FindString(string(manual))
	bubble(t, "", func(t *testing.T) {
		hub, mirror := origintest.New(), origintest.New()
		hub.RequireToken(origintest.TokenServer{})
		hub.Account("acme", habits.Password)
		hub.Private()
		mirror.RequireToken(origintest.TokenServer{})
		onlyAtHub := hub.PutImage(repo, "1", origintest.Spec{})
		atBoth := hub.PutImage(repo, "2", origintest.Spec{Seed: 1})
		mirror.Put(repo, "2", atBoth)
		p := plan{net: new(origintest.Net), registries: map[string]string{}}
		p.file = strings.NewReplacer("https://registry-1.docker.io", "http://hub.test", "registry-1.docker.io", "hub.test",
			"https://mirror.gcr.io", "http://mirror.test", "/run/secrets/docker", passwordFile(t)).Replace(recipe) + "    cleartext_login: true\n"
		origintest.ServeIn(t, p.net, "mirror.test:80", mirror)
		w := inBubble(t, hub, p)
		w.pulls("1", onlyAtHub)
		hub.When().Status(http.StatusServiceUnavailable)
		for range 3 {
			time.Sleep(2 * time.Hour)
			w.pulls("2", atBoth)
			w.pulls("1", onlyAtHub)
			w.get(manifestPath("unknown")).is(t, http.StatusBadGateway)
		}
		for _, r := range mirror.Requests() {
			if strings.HasPrefix(r.Header.Get("Authorization"), "Basic ") || r.Kind == origintest.Token && r.Authorized() {
				t.Errorf("the mirror got credentials with %s, want them to stay with Docker Hub", r.Path)
			}
		}
	})
}

func TestLoadBalancersCanCheckTheRoot(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: "access: {rules: [{who: anyone, deny: pull}]}"})
		for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions} {
			w.do(method, "/").is(t, http.StatusOK)
		}
	})
}

// Renovate gives up if /v2/ asks for credentials that it does not have, so docs/registries.md has it use a host name of the public upstream.
func TestPublicUpstreamsHostNameAsksForNoCredentials(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: "upstreams: {corp.test: {access: caller}}\nhosts: {hub.mirror.corp: docker.io}"})
		w.get("/v2/", "User-Agent", agentRenovate).is(t, http.StatusUnauthorized)
		w.get("/v2/", "User-Agent", agentRenovate, "Host", "hub.mirror.corp").is(t, http.StatusOK)
	})
}

// TestOldRepositoryWhoseNameLooksLikeAHost follows the recipe for taking over a registry in docs/moving.md.
func TestOldRepositoryWhoseNameLooksLikeAHost(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../../../docs/moving.md")
	if err != nil {
		t.Fatal(err)
	}
	recipe, _, _ := strings.Cut(regexp.MustCompile("default_upstream: both[^`]*").FindString(string(manual)), "access:")
	bubble(t, "", func(t *testing.T) {
		old := origintest.New()
		image := old.PutImage("first.last/app", "1", origintest.Spec{})
		w := inBubble(t, old, plan{registries: map[string]string{}, file: strings.Replace(recipe, "127.0.0.1:5002", "hub.test", 1) + "access: {open: true}"})
		w.pullsFrom("/v2/first.last/app", image, "Host", "registry.corp")
		w.do(http.MethodPost, "/v2/first.last/app/blobs/uploads/", "Host", "registry.corp").is(t, http.StatusAccepted)
		w.do(http.MethodPost, "/v2/registry.corp/first.last/app/blobs/uploads/").is(t, http.StatusAccepted)
		wantTexts(t, string(w.get("/v2/first.last/app/manifests/1").body), "hosts:")
	})
}
