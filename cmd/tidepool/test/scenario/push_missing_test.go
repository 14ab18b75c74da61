package scenario

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestPushWhileRegistryRefuses pushes under the name of a registry that refuses to say what it has. Clients ask that first, and go on
// only after a 404.
func TestPushWhileRegistryRefuses(t *testing.T) {
	t.Parallel()
	const name = "docker.io/corp/app"
	unknown := "/v2/" + name + "/blobs/" + content.Sum([]byte("another")).String()
	for what, test := range map[string]struct{ status, pull int }{
		"401": {http.StatusUnauthorized, http.StatusNotFound},
		"403": {http.StatusForbidden, http.StatusNotFound},
		"429": {http.StatusTooManyRequests, http.StatusTooManyRequests},
		"503": {http.StatusServiceUnavailable, http.StatusBadGateway},
	} {
		bubble(t, what, func(t *testing.T) {
			o := origintest.New()
			o.When().Status(test.status)
			w := inBubble(t, o, plan{file: "access: {open: true}\nhold: 10s\nupstreams: {docker.io: {push: true}}\n"})
			w.head("/v2/"+name+"/manifests/1").is(t, test.pull)
			w.get("/v2/"+name+"/manifests/1").is(t, test.pull)
			w.get(unknown).is(t, test.pull)
			w.head(unknown).is(t, http.StatusNotFound)
			w.blob(name, []byte("{}"))
			w.head("/v2/"+name+"/manifests/1").is(t, http.StatusNotFound)
			image := w.image(name, "1", "layer")
			w.has(name+"/manifests/1", image)
			w.get("/v2/"+name+"/manifests/2").is(t, http.StatusNotFound)
			w.head("/v2/docker.io/corp/other/manifests/1").is(t, test.pull)
			time.Sleep(time.Hour + time.Minute)
			w.has(name+"/manifests/1", image)
			w.get("/v2/"+name+"/manifests/2").is(t, test.pull)
		})
	}
}

// TestMissingOnlyToPushes has clients with and without the right to push, while the registry refuses or is down.
func TestMissingOnlyToPushes(t *testing.T) {
	t.Parallel()
	file := usersFile(t)
	bubble(t, "rights", func(t *testing.T) {
		o := origintest.New()
		refuses := o.When().Status(http.StatusForbidden)
		w := inBubble(t, o, plan{file: "access: {htpasswd: " + file + "}\nhold: 0s\nupstreams: {docker.io: {push: true}, quay.io: {}}\n",
			registries: map[string]string{"docker.io": "http://hub.test", "quay.io": "http://hub.test"}})
		const image = "/v2/docker.io/corp/app/manifests/1"
		blob := "/v2/docker.io/corp/app/blobs/" + content.Sum(nil).String()
		session := func(actions string) []string {
			var doc struct{ Token string }
			a := w.get("/v2/token?service=tidepool&scope=repository:docker.io/corp/app:"+actions, as("ann")...)
			if err := json.Unmarshal(a.body, &doc); err != nil || doc.Token == "" {
				t.Fatalf("%v %s", a, a.body)
			}
			return []string{"Authorization", "Bearer " + doc.Token}
		}
		pull, push := session("pull"), session("pull,push")
		w.get(image).is(t, http.StatusForbidden)
		w.head(blob).is(t, http.StatusForbidden)
		w.get(image, pull...).is(t, http.StatusNotFound)
		w.get("/v2/quay.io/corp/app/manifests/1", push...).is(t, http.StatusForbidden) // takes no pushes
		refuses.End()
		o.When().Status(http.StatusServiceUnavailable)
		w.head(image).is(t, http.StatusBadGateway)
		w.head(blob).is(t, http.StatusBadGateway)
		w.head(image, pull...).is(t, http.StatusBadGateway)
		w.head(image, push...).is(t, http.StatusNotFound)
		w.head(blob, pull...).is(t, http.StatusNotFound)
	})
}

// TestAuditOfPushes has an image pushed twice. Only what was refused is called refused.
func TestAuditOfPushes(t *testing.T) {
	t.Parallel()
	bubble(t, "push", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		w := inBubble(t, origintest.New(), plan{file: "access: {open: true, audit: " + path + "}\n", flags: map[string][]string{"hosted": {apps}, "default-upstream": {apps}}})
		for range 2 {
			w.head("/v2/a/blobs/" + content.Sum([]byte("layer")).String())
			w.head("/v2/a/manifests/1")
			w.image("a", "1", "layer")
		}
		w.get("/v2/unknown.test/a/manifests/1")
		if a := w.admin("/api/v1/failures"); strings.Contains(string(a.body), `"kind":"blob"`) {
			t.Errorf("a blob that is not pushed yet is listed as a failure: %s", a.body)
		}
		w.close()
		var got []string
		for _, e := range events(t, path) {
			got = append(got, words(e, "action", "result", "status"))
		}
		want := []string{"resolve missing 404", "push ok 201", "resolve ok 200", "push ok 201", "pull refused 403"}
		if !slices.Equal(got, want) {
			t.Errorf("the audit log has %q, want %q", got, want)
		}
	})
}
