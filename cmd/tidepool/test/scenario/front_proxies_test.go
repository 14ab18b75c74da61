package scenario

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestCacheControl checks each kind of response under each kind of guard.
func TestCacheControl(t *testing.T) {
	const open, private = "no-cache", "private, no-cache"
	for name, c := range map[string]struct {
		file           string
		recalls        bool
		headers        []string
		content, lists string
	}{
		"no guard": {content: open, lists: open},
		"a network rule": {file: `access: {rules: [{who: "network:10.0.0.0/8", deny: pull}, {who: anyone, may: [pull, admin]}]}`,
			content: private, lists: private},
		"users":            {file: "access: {htpasswd: " + usersFile(t) + "}", content: private, lists: private},
		"credentials":      {headers: []string{"Authorization", "Bearer QQ=="}, content: private, lists: private},
		"access: caller":   {file: "upstreams: {docker.io: {access: caller, cleartext_login: true}}", content: private, lists: private},
		"an admit rule":    {file: `admit: {rules: [{on: "docker.io/**", age: 3d, if_none: serve}]}`, content: private, lists: open},
		"another's recall": {recalls: true, content: private, lists: private},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			img, other := o.PutImage(repo, "1", origintest.Spec{}), o.PutImage(repo, "2", origintest.Spec{Seed: 1})
			w := inBubble(t, o, plan{file: c.file})
			if c.recalls {
				w.recall("app", other.Top.Digest.String(), "")
			}
			check := func(path string, status int, want string, headers ...string) {
				t.Helper()
				a := w.get(path, append(headers, c.headers...)...)
				if got := a.header.Get("Cache-Control"); a.status != status || got != want {
					t.Errorf("%s %v: %d with %q, want %d with %q", path, headers, a.status, got, status, want)
				}
			}
			blob := blobPath(img.Blobs[0].Digest)
			check(manifestPath("1"), 200, c.content)
			check(digestPath(img.Top.Digest), 200, c.content)
			check(blob, 200, c.content)
			check(blob, 206, c.content, "Range", "bytes=1-2")
			check(blob, 304, c.content, "If-None-Match", `"`+img.Blobs[0].Digest.String()+`"`)
			check("/v2/app/tags/list", 200, c.lists)
			check("/v2/app/referrers/"+img.Top.Digest.String(), 200, c.lists)

			check(manifestPath("missing"), 404, "no-store")
			check(blob, 416, "no-store", "Range", "bytes=999999999-")
			check("/v2/App/manifests/1", 400, "no-store") // with the reason in its status line
			check("/why", 200, "no-store")
			check(about.AboutPath, 200, "no-store")
			check("/setup/docker", 403, "no-store")
			w.get("/v2/").has(t, "Cache-Control", "no-store")
			w.send(http.MethodPost, "/v2/app/blobs/uploads/", nil).has(t, "Cache-Control", "no-store")
			for _, path := range []string{"/api/v1/status", "/readyz", "/metrics"} {
				w.admin(path).has(t, "Cache-Control", "no-store")
			}
		})
	}
}

// TestCacheControlOfRelayedResponses checks that the member that has seen the client decides, and not the one that has the image.
func TestCacheControlOfRelayedResponses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	all := membersOf(t, origintest.New(), 2, `
upstreams: {apps.test: {type: hosted}}
access: {rules: [{who: "network:127.0.0.0/8", may: [pull, push, admin]}]}`)
	all[0].image(apps+"/app", "1", "a layer")
	for _, w := range all {
		a := w.get("/v2/apps.test/app/manifests/1")
		a.is(t, http.StatusOK)
		a.has(t, "Cache-Control", "private, no-cache")
	}
}

// emptyHub serves docker.io on loopback, for tests whose clients need an address.
func emptyHub(t *testing.T) map[string]string {
	return map[string]string{"docker.io": origintest.Serve(t, origintest.New()).URL}
}

// TestHeadersOfProxies checks that a request is not taken for the proxy's own if any vendor's header names another client.
func TestHeadersOfProxies(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	w := fill(t, plan{registries: emptyHub(t), file: `access: {rules: [{who: "network:127.0.0.1", may: pull}]}`})
	w.get(manifestPath("missing"), "X-Request-Id", "1", "X-Zip", "1").is(t, http.StatusNotFound)
	for _, header := range []string{"CF-Connecting-IP", "True-Client-IP", "Fastly-Client-IP", "X-Azure-ClientIP", "X-Envoy-External-Address",
		"X-Original-Forwarded-For", "CDN-Loop", "X-Real-IP", "Forwarded"} {
		if a := w.get(manifestPath("missing"), header, "203.0.113.7"); a.status != http.StatusForbidden {
			t.Errorf("with %s: %v, want 403", header, a)
		}
	}
}

// TestRepositoriesNamedLikeRoutes checks that whatever can be pushed can be pulled.
func TestRepositoriesNamedLikeRoutes(t *testing.T) {
	bubble(t, "hosted", func(t *testing.T) {
		w := hosting(t, "")
		for _, name := range []string{"blobs/uploads/x", "team/blobs/uploads", "team/blobs/uploads-old", "a/blobs/uploads/b/c", "tags/list", "x/manifests"} {
			w.has(name+"/manifests/1", w.image(name, "1", name))
			w.get("/v2/"+name+"/tags/list").is(t, http.StatusOK)
		}
	})
}

// TestAdviceAboutCreds checks the advice to podman and skopeo, which drop --creds when registries.conf redirects a pull.
func TestAdviceAboutCreds(t *testing.T) {
	bubble(t, "401", func(t *testing.T) {
		o := origintest.New()
		o.When().Status(http.StatusUnauthorized)
		w := inBubble(t, o, plan{file: "upstreams: {docker.io: {access: caller, cleartext_login: true}}"})
		a := w.get(manifestPath("1"), "User-Agent", "containers/5.23.1 (github.com/containers/image)")
		if want := "--creds works only if the image's name begins with 127.0.0.1:5000"; !strings.Contains(string(a.body), want) {
			t.Errorf("%s, want %q", a.body, want)
		}
	})
}

// TestWhyReadsPastedNames checks that /why explains the same image however it was copied, and reports no failed pull to the operator.
func TestWhyReadsPastedNames(t *testing.T) {
	bubble(t, "why", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "latest", origintest.Spec{})
		o.Tag(repo, "1.2.3_b7", img.Top.Digest)
		w, digest := inBubble(t, o), img.Top.Digest.String()
		for _, text := range []string{
			"docker pull app:latest", `"app"`, "docker-pullable://app@" + digest, "https://hub.docker.com/_/app", "app:1.2.3+b7",
			"$ sudo podman pull --platform linux/arm64 127.0.0.1:5000/docker.io/library/app", "ctr -n k8s.io images pull docker.io/library/app:latest",
			"  - image: 'app:latest'", `"image": "app:latest",`, "Image ID:  docker-pullable://app@" + digest, "FROM app AS build",
			"hub.docker.com/_/app#tags", "http://127.0.0.1:5000/app",
		} {
			w.why(text, nil, http.StatusOK, "A pull gets "+digest)
		}
		w.why("app:1.*", nil, http.StatusBadRequest, "matches several tags")
		if a := w.admin("/api/v1/failures"); strings.Contains(string(a.body), "reason") {
			t.Errorf("the operator is shown failures: %s", a.body)
		}
	})
}

func TestFailuresNameTheNetwork(t *testing.T) {
	t.Parallel()
	w := fill(t, plan{registries: emptyHub(t), file: "networks: {ci: 10.1.2.0/24}\naccess: {trusted_proxies: 127.0.0.1}"})
	w.get(manifestPath("missing"), "X-Forwarded-For", "10.1.2.3").is(t, http.StatusNotFound)
	if a := w.admin("/api/v1/failures"); !strings.Contains(strings.ReplaceAll(string(a.body), " ", ""), `"client_network_name":"ci"`) {
		t.Errorf("want the name ci: %s", a.body)
	}
}
