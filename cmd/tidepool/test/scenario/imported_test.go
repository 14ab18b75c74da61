package scenario

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// importing sends what tidepool import sends.
type importing struct{ http.RoundTripper }

func (i importing) RoundTrip(r *http.Request) (*http.Response, error) {
	r.Header.Set(content.ImportHeader, "1")
	return i.RoundTripper.RoundTrip(r)
}

// TestImportWithoutUpstream imports images of a registry that is not configured. Only an import may fill it, and only offline.
// Clients can pull them, also after a restart and online, and nobody else is asked.
func TestImportWithoutUpstream(t *testing.T) {
	const site, online, offline = "registry.site", "access: {open: true}\n", "access: {open: true}\noffline: true\n"
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: offline})
		refused := func(status int, paths ...string) {
			t.Helper()
			for _, path := range paths {
				a := w.get("/v2/" + path)
				a.refuses(t, status, "DENIED")
				if !strings.Contains(string(a.body), "is not an upstream") {
					t.Errorf("%s: %s", path, a.body)
				}
			}
		}
		asImport := func(do func()) {
			client := w.client
			w.client = &http.Client{Transport: importing{client.Transport}}
			do()
			w.client = client
		}
		push := func() answered { return w.send("POST", "/v2/"+site+"/app/blobs/uploads/", nil) }
		push().refuses(t, 403, "DENIED")
		refused(403, site+"/app/manifests/1", site+"/app/tags/list")
		var image []byte
		asImport(func() {
			w.head("/v2/"+site+"/app/manifests/1").is(t, 404)
			image = w.image(site+"/app", "1", "layer")
		})
		check := func() {
			t.Helper()
			w.has(site+"/app/manifests/1", image)
			w.has("app/manifests/1?ns="+site, image)
			w.has(site+"/app/blobs/"+content.Sum([]byte("layer")).String(), []byte("layer"))
			if a := w.get("/v2/" + site + "/app/tags/list"); !strings.Contains(string(a.body), `"tags":["1"]`) {
				t.Errorf("%s", a.body)
			}
			push().refuses(t, 403, "DENIED")
			for _, path := range []string{"app/manifests/2", "app/manifests/sha256-" + content.Sum(image).Hex() + ".sig", "other/manifests/1"} {
				w.get("/v2/"+site+"/"+path).refuses(t, 404, "MANIFEST_UNKNOWN")
			}
			refused(403, "another.site/app/manifests/1")
		}
		check()
		for _, file := range []string{offline, online} {
			w.close()
			w.plan.file = file
			w.open()
			check()
		}
		asImport(func() { push().refuses(t, 403, "DENIED") })
		w.send("DELETE", "/v2/"+site+"/app/manifests/1", nil).is(t, 202)
		refused(403, site+"/app/manifests/1")
	})
}

// TestImportOfLists stores the lists of a site online too, and asks no registry for them, although all registries may be asked. Only an
// import changes them, and no rule for images deletes them.
func TestImportOfLists(t *testing.T) {
	for _, file := range []string{"", "any_upstream: true\n", "offline: true\n"} {
		bubble(t, file, func(t *testing.T) {
			w := inBubble(t, origintest.New(), plan{file: "access: {open: true}\npush: {rules: [{on: '**', immutable: true}]}\n" + file})
			const lists = content.ListsRegistry + "/lists"
			w.send("POST", "/v2/"+lists+"/blobs/uploads/", nil).refuses(t, 403, "DENIED")
			client := w.client
			w.client = &http.Client{Transport: importing{client.Transport}}
			w.head("/v2/"+lists+"/manifests/1").is(t, 404)
			w.get("/v2/"+lists+"/tags/list").is(t, 404)
			w.image(lists, "1", "first")
			second := w.image(lists, "1", "second")
			w.client = client
			w.has(lists+"/manifests/1", second)
			if a := w.get("/v2/_catalog"); strings.Contains(string(a.body), "lists") {
				t.Errorf("%s", a.body)
			}
		})
	}
}

const laterNames = `
access: {open: true}
aliases: [{from: "docker.io/bitnami/**", to: "docker.io/bitnamilegacy/**", when: missing}]
upstreams:
  private.test: {access: caller}
  all: {type: virtual, of: [docker.io, ghcr.io, quay.io]}
  personal: {type: virtual, of: [private.test, quay.io]}
`

func TestImportedLaterNameAnswersOnlyAtAnOfflineSite(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		cached := o.PutImage("bitnamilegacy/redis", "cached", origintest.Spec{})
		w := inBubble(t, o, plan{file: laterNames})
		w.by(t, "/v2/bitnamilegacy/redis", "cached", cached)
		restart := func(file string) {
			w.close()
			w.plan.file = file
			w.open()
		}
		restart(laterNames + "offline: true")
		var image []byte
		for name, later := range map[string]string{"docker.io/bitnami/redis": "docker.io/bitnamilegacy/redis", "all/team/app": "quay.io/team/app"} {
			image = w.image(later, "1", "layer")
			w.has(name+"/manifests/1", image)
			w.has(name+"/manifests/"+content.Sum(image).String(), image)
			w.has(name+"/blobs/"+content.Sum([]byte("layer")).String(), []byte("layer"))
			w.admin("/api/v1/why?image="+name+":1").includes(t, later, content.Sum(image).String())
			w.get("/v2/"+name+"/manifests/1", content.ImportHeader, "1").is(t, http.StatusNotFound)
		}
		w.get("/v2/bitnami/redis/manifests/cached").is(t, http.StatusNotFound)
		if a := w.get("/v2/personal/team/app/manifests/1"); a.status == http.StatusOK {
			t.Error("got the import, want no way past an upstream with access: caller")
		}
		w.manifest("all/team/app", "2", image).is(t, http.StatusCreated) // The client skips the layers that it has found.
		w.has("all/team/app/manifests/1", w.image("docker.io/team/app", "1", "the earlier name wins"))

		o.When().Status(http.StatusServiceUnavailable)
		restart(laterNames)
		w.get("/v2/bitnami/redis/manifests/1").is(t, http.StatusBadGateway)
		w.registries().SetOffline("", true)
		w.get("/v2/bitnami/redis/manifests/1").is(t, http.StatusNotFound)
	})
}

func TestImportedLaterNameAnswersAtEveryMember(t *testing.T) {
	testenv.Extended(t)
	all := membersOf(t, origintest.New(), 3, laterNames+"offline: true")
	image := all[0].image("docker.io/bitnamilegacy/redis", "1", "layer")
	for _, member := range all {
		member.has("bitnami/redis/manifests/1", image)
		member.has("bitnami/redis/blobs/"+content.Sum([]byte("layer")).String(), []byte("layer"))
	}
}

func TestOfflineSiteListsNoReferrersOnlyForWhatWasImported(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		cached := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: laterNames})
		w.pulls("1", cached)
		w.close()
		w.plan.file = laterNames + "offline: true"
		w.open()
		imported := content.Sum(w.image("docker.io/"+repo, "2", "layer"))
		w.get("/v2/"+repo+"/referrers/"+imported.String()).includes(t, `"manifests":[]`)
		w.get("/v2/"+repo+"/referrers/"+cached.Top.Digest.String()).is(t, http.StatusNotFound)
	})
}

func TestEveryOfflineMemberListsNoReferrersForAnImport(t *testing.T) {
	testenv.Extended(t)
	all := membersOf(t, origintest.New(), 3, laterNames+"offline: true")
	for _, name := range []string{"docker.io/team/a", "docker.io/team/b", "docker.io/team/c"} { // with different owners
		imported := content.Sum(all[0].image(name, "1", name))
		for _, member := range all {
			member.get("/v2/"+name+"/referrers/"+imported.String()).includes(t, `"manifests":[]`)
		}
	}
}

func TestImageTaggedAfterItsOwnDigestIsListed(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: laterNames + "offline: true"})
		const name = "quay.io/team/operator"
		image := w.image(name, "", "layer")
		tag := "sha256-" + content.Sum(image).Hex()
		w.manifest(name, tag, image).is(t, http.StatusCreated)
		w.admin("/api/v1/images").includes(t, name+":"+tag)
		w.image(name, tag, "something attached to it")
		if body := w.admin("/api/v1/images").body; strings.Contains(string(body), tag) {
			t.Errorf("got %s, want the attachment hidden", body)
		}
	})
}
