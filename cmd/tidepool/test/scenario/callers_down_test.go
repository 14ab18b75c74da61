package scenario

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	longerIfDown = 72 * time.Hour
	secretAPI    = "/v2/corp.test/" + secretRepo + "/"
)

// callersIfDown starts a server whose permissions last three days longer in an outage. alice and carol have pulled.
func callersIfDown(t *testing.T, hides bool) *privateRegistry {
	t.Helper()
	h := callers(t, hides, func(p *plan) {
		p.file = strings.Replace(p.file, "access: caller", "access: caller, access_if_down: 3d", 1)
	})
	h.pullsAs("alice")
	h.pullsAs("carol")
	h.settled()
	return h
}

// pullsAs checks that user gets the private image, by the requests that containerd makes.
func (h *privateRegistry) pullsAs(user string) {
	h.t.Helper()
	h.do(http.MethodHead, secretAPI+"manifests/latest", as(user)...).is(h.t, http.StatusOK)
	h.get(secretAPI+"manifests/"+h.img.Top.Digest.String(), as(user)...).brings(h.t, h.img.Top.Content)
	for _, b := range h.img.Blobs {
		h.get(secretAPI+"blobs/"+b.Digest.String(), as(user)...).brings(h.t, b.Content)
	}
}

// getsNothingWhileDown checks that these users get as little as the outsiders.
func (h *privateRegistry) getsNothingWhileDown(when string, users ...string) {
	h.t.Helper()
	h.outsiders = outsiders()
	for _, user := range users {
		h.outsiders[user] = as(user)
	}
	h.refusesOutsiders(when, map[string]string{}, http.StatusUnauthorized, http.StatusForbidden, http.StatusBadGateway)
}

func (h *privateRegistry) restart() {
	h.close()
	h.open()
}

func TestPermissionWhileDown(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for name, fail := range map[string]func(*origintest.Rule){
		"drops":  func(r *origintest.Rule) { r.Drop() },
		"hangs":  func(r *origintest.Rule) { r.Hang() },
		"fails":  func(r *origintest.Rule) { r.Status(http.StatusServiceUnavailable) },
		"limits": func(r *origintest.Rule) { r.Status(http.StatusTooManyRequests) },
	} {
		bubble(t, name, func(t *testing.T) {
			h := callersIfDown(t, false)
			fail(h.registry.When())
			time.Sleep(time.Hour)
			h.pullsAs("alice")
			h.restart()
			began := time.Now() // in virtual time
			h.pullsAs("alice")
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("the pull has waited %v for the registry", took)
			}
		})
	}
	bubble(t, "for as long as it says", func(t *testing.T) {
		h := callersIfDown(t, false)
		h.registry.When().Drop()
		h.close()
		time.Sleep(longerIfDown)
		h.open()
		h.pullsAs("alice")
		h.get(secretAPI+"manifests/latest", as("carol")...).brings(t, h.img.Top.Content)
		h.get(secretAPI+"tags/list", as("alice")...).refuses(t, http.StatusBadGateway, "UNAVAILABLE")
		h.get("/v2/corp.test/team/other/blobs/"+h.img.Blobs[0].Digest.String(), as("alice")...).refuses(t, http.StatusBadGateway, "UNAVAILABLE")
		h.get(secretAPI+"manifests/latest", h.outsiders["wrong"]...).refuses(t, http.StatusBadGateway, "UNAVAILABLE")
		time.Sleep(5 * time.Minute)
		h.getsNothingWhileDown("too late", "alice", "carol")
	})
	for name, hides := range map[string]bool{"refused": false, "refused by 404": true} {
		bubble(t, name, func(t *testing.T) {
			h := callersIfDown(t, hides)
			h.registry.Account("alice", "pass of alice", publicRepo)
			time.Sleep(time.Hour)
			h.restart()
			if a := h.get(secretAPI+"manifests/latest", as("alice")...); !oneOf(a.status, []int{http.StatusForbidden, http.StatusNotFound}) {
				t.Fatalf("the registry is up, and has withdrawn the permission: %v", a)
			}
			h.get(secretAPI+"manifests/absent", as("carol")...).is(t, http.StatusNotFound) // no refusal
			h.get(secretAPI+"manifests/latest", as("bob")...)                              // nor is another's
			h.registry.When().Drop()
			time.Sleep(time.Minute)
			h.getsNothingWhileDown("after the refusal", "alice")
			h.restart()
			h.getsNothingWhileDown("after the refusal and a restart", "alice")
			h.pullsAs("carol")
		})
	}
	for _, by := range []string{"tag", "digest"} {
		bubble(t, "a slow refusal of a "+by, func(t *testing.T) {
			h := callersIfDown(t, false)
			path := secretAPI + map[string]string{"tag": "manifests/latest", "digest": "blobs/" + h.img.Blobs[0].Digest.String()}[by]
			h.registry.Account("alice", "pass of alice", publicRepo)
			h.registry.When().Delay(3 * time.Second)
			time.Sleep(time.Hour)
			h.get(path, as("alice")...).is(t, http.StatusOK)
			time.Sleep(time.Minute) // the refusal has arrived, though no client waited for it
			h.get(path, as("alice")...).refuses(t, http.StatusForbidden, "DENIED")
		})
	}
	bubble(t, "offline", func(t *testing.T) {
		h := callersIfDown(t, false)
		h.plan.file = strings.Replace(h.plan.file, "access: caller", "access: caller, offline: true", 1)
		time.Sleep(time.Hour)
		h.restart()
		h.pullsAs("alice")
		if a := h.get(secretAPI+"manifests/latest", as("bob")...); a.status == http.StatusOK {
			t.Errorf("bob gets it: %v", a)
		}
	})
	bubble(t, "the registry decides while it answers", func(t *testing.T) {
		h := callersIfDown(t, false)
		newer := h.registry.PutImage(secretRepo, "latest", origintest.Spec{Seed: 9})
		time.Sleep(longerIfDown - time.Hour)
		h.get(secretAPI+"manifests/latest", as("alice")...).brings(t, newer.Top.Content)
		h.registry.When().Drop()
		h.close()
		time.Sleep(longerIfDown - time.Hour)
		h.open()
		h.get(secretAPI+"manifests/latest", as("alice")...).brings(t, newer.Top.Content)
		h.get(secretAPI+"manifests/latest", as("carol")...).refuses(t, http.StatusBadGateway, "UNAVAILABLE")
	})
}

// containerd sends a pull secret only after a 401, and waits 30 seconds for that.
func TestAnonymousClientIsChallengedWhileDown(t *testing.T) {
	t.Parallel()
	bubble(t, "with access_if_down", func(t *testing.T) {
		h := callersIfDown(t, false)
		h.do(http.MethodHead, secretAPI+"manifests/latest").is(t, http.StatusUnauthorized)
		h.registry.When().Hang()
		time.Sleep(time.Hour)
		began := time.Now() // in virtual time
		h.do(http.MethodHead, secretAPI+"manifests/latest").is(t, http.StatusUnauthorized)
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the challenge took %v, want at most 5s", took)
		}
		h.get("/v2/corp.test/never/pulled/manifests/latest").is(t, http.StatusUnauthorized)
		h.do(http.MethodHead, secretAPI+"manifests/latest", "User-Agent", "tidepool/1.0.0").is(t, http.StatusBadGateway) // a site
	})
	bubble(t, "not without it", func(t *testing.T) {
		h := callers(t, false)
		h.pullsAs("alice")
		h.get(secretAPI+"manifests/latest").is(t, http.StatusUnauthorized)
		h.registry.When().Drop()
		time.Sleep(time.Hour)
		h.get(secretAPI+"manifests/latest").is(t, http.StatusBadGateway)
		if saved := h.store.PermissionList().All(); len(saved) > 0 {
			t.Errorf("saved %v, want nothing", saved)
		}
	})
}
