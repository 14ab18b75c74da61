package scenario

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestTokenEndsDuringPush pushes a layer for longer than a token is valid. The push is finished all the same, within a day. Everything
// else is told that the token is over, in the words after which every client gets a new one.
func TestTokenEndsDuringPush(t *testing.T) {
	t.Parallel()
	bubble(t, "push", func(t *testing.T) {
		file := usersFile(t)
		w := inBubble(t, origintest.New(), plan{file: "access: {htpasswd: " + file + "}\n", flags: map[string][]string{"hosted": {apps}, "default-upstream": {apps}}})
		login := func() []string {
			t.Helper()
			a := w.get("/v2/token?service=tidepool&scope=repository:a:pull,push", as("ann")...)
			var doc struct {
				Token     string `json:"token"`
				ExpiresIn int    `json:"expires_in"`
			}
			if err := json.Unmarshal(a.body, &doc); err != nil || doc.Token == "" || doc.ExpiresIn <= 0 {
				t.Fatalf("%v %s", a, a.body)
			}
			return []string{"Authorization", "Bearer " + doc.Token}
		}
		token := login()
		layer, config := []byte("a layer"), []byte("{}")
		push := func(data []byte, wait time.Duration) {
			t.Helper()
			a := w.send("POST", "/v2/a/blobs/uploads/", nil, token...)
			a.is(t, http.StatusAccepted)
			at := a.header.Get("Location")
			w.send("PATCH", at, data[:1], token...).is(t, http.StatusAccepted)
			_ = system.Sleep(t.Context(), wait)
			w.send("PATCH", at, data[1:], token...).is(t, http.StatusAccepted)
			w.send("PUT", at+"?digest="+content.Sum(data).String(), nil, token...).is(t, http.StatusCreated)
		}
		push(config, 0)
		push(layer, 2*time.Hour)
		m := manifestOf(nil, layer)
		put := func(repo string, with []string) answered {
			return w.send("PUT", "/v2/"+repo+"/manifests/1", m, append([]string{"Content-Type", "application/vnd.oci.image.manifest.v1+json"}, with...)...)
		}
		ended := func(what string, a answered) {
			t.Helper()
			a.refuses(t, http.StatusUnauthorized, "UNAUTHORIZED")
			if challenge := a.header.Get("Www-Authenticate"); !strings.Contains(challenge, `error="invalid_token"`) {
				t.Errorf("%s: the challenge is %q", what, challenge)
			}
		}
		w.head("/v2/a/blobs/"+content.Sum(layer).String(), token...).is(t, http.StatusOK) // as docker does after an upload
		put("a", token).is(t, http.StatusCreated)
		ended("another repository", put("ab", token))
		ended("another upload", w.send("POST", "/v2/a/blobs/uploads/", nil, token...))
		ended("a pull", w.get("/v2/a/manifests/1", token...))
		ended("a delete", w.send("DELETE", "/v2/a/manifests/1", nil, token...))
		_ = system.Sleep(t.Context(), 23*time.Hour)
		ended("a day later", put("a", token))
		put("a", login()).is(t, http.StatusCreated)
	})
}
