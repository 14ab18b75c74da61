package scenario

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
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
