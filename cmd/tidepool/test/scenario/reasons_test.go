package scenario

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// statusLine is the status and what follows it, which is all that some clients show.
func (w *pool) statusLine(method, path string, headers ...string) string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	res, err := w.ask(ctx, method, path, headers...)
	if err != nil {
		w.t.Fatal(err)
	}
	defer res.Body.Close()
	return res.Status
}

// TestReasonInTheStatusLine checks that the status line of a refusal begins with the reason, and is short enough for
// clients to show it.
func TestReasonInTheStatusLine(t *testing.T) {
	o := origintest.New()
	o.PutImage(repo, "latest", origintest.Spec{})
	o.PutSchema1(repo, "old")
	w := onLoopback(t, o, plan{})
	tests := []struct {
		name, method, path string
		spoil              func(*origintest.Rule)
		says               string
	}{
		{"unknown registry", "GET", "/v2/nowhere.test/a/manifests/1", nil, `403 "nowhere.test" is not an upstream of this tidepool: add it`},
		{"upstream down", "GET", "/v2/down.test/a/manifests/1", nil, "502 127.0.0.1:"},
		{"upstream down, by HEAD", "HEAD", "/v2/down.test/a/manifests/1", nil, "502 127.0.0.1:"},
		{"push", "POST", "/v2/library/app/blobs/uploads/", nil, "405 this registry only serves pulls: to host images, start tidepool with " +
			"--hosted apps.corp and push to HOST:PORT/apps.corp/NAME"},
		{"push to a new name", "POST", "/v2/own.corp/app/blobs/uploads/", nil, "start tidepool with --hosted own.corp"},
		{"schema 1", "GET", "/v2/library/app/manifests/old", nil, "415 "},
		{"denied", "HEAD", manifestPath("latest"), func(r *origintest.Rule) { r.Status(403) }, "needs authentication"},
		{"web page", "GET", manifestPath("latest"), func(r *origintest.Rule) { r.HTML() }, "a login page or another proxy in between?"},
		{"closed", "GET", manifestPath("latest"), func(r *origintest.Rule) { r.Drop() }, "closed the connection without a response"},
		{"limited", "GET", manifestPath("latest"), func(r *origintest.Rule) { r.Status(429).Header("Retry-After", "300") },
			"429 docker.io limits requests until "},
	}
	if got := w.statusLine(http.MethodGet, manifestPath("absent")); got != "404 Not Found" {
		t.Errorf("what does not exist: %q", got) // it is asked for all the time, and keeps its connection
	}
	w.close()
	w.plan.registries["down.test"] = origintest.Dead(t)
	for _, c := range tests {
		t.Run(c.name, func(t *testing.T) {
			w.open()
			defer w.close()
			if c.spoil != nil {
				c.spoil(o.When())
				defer o.Heal()
			}
			got := w.statusLine(c.method, c.path)
			if !strings.Contains(got, c.says) || len(got) > len("502 ")+150 {
				t.Errorf("%d characters: %q, want %q", len(got), got, c.says)
			}
		})
	}
}

// TestWrongPasswordAtLogin checks that a wrong password is refused when the client logs in, if the login can be for one
// upstream only.
func TestWrongPasswordAtLogin(t *testing.T) {
	bubble(t, "login", func(t *testing.T) {
		h := callers(t, false)
		for _, host := range []string{"corp.mirror", "127.0.0.1:5000"} {
			for user, want := range map[string]int{"alice": http.StatusOK, "mallory": http.StatusUnauthorized} {
				if a := h.get("/v2/", append([]string{"Host", host}, as(user)...)...); a.status != want {
					t.Errorf("%s at %s: %v, want %d; %s", user, host, a, want, a.body)
				}
			}
		}
		h.registry.When().Status(http.StatusServiceUnavailable)
		h.get("/v2/", append([]string{"Host", "corp.mirror"}, as("carol")...)...).is(t, http.StatusOK) // nobody can say
	})
}
