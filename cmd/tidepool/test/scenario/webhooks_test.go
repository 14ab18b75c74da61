package scenario

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestWebhooks has a receiver that fails at first. It must get each event once it works, and only those that it asks for.
func TestWebhooks(t *testing.T) {
	t.Parallel()
	bubble(t, "events", func(t *testing.T) {
		registry := origintest.New()
		img := registry.PutImage(repo, "1", origintest.Spec{})
		n := new(origintest.Net)
		var mu sync.Mutex // guards what follows
		got, attempts := map[string]map[string]any{}, 0
		l, err := n.Listen("hooks.test:80")
		if err != nil {
			t.Fatal(err)
		}
		hooks := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if attempts++; attempts < 3 {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			var e struct {
				Type, Subject, SpecVersion, ID, Source string
				Time                                   time.Time
				Data                                   map[string]any
			}
			b, err := io.ReadAll(r.Body)
			if err := json.Unmarshal(b, &e); err != nil || e.SpecVersion != "1.0" || e.ID == "" || e.Source == "" || e.Time.IsZero() {
				t.Errorf("%v: %s", err, b)
			}
			if err != nil || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/cloudevents+json; charset=utf-8" {
				t.Errorf("%v, %s, %v", err, r.Method, r.Header)
			}
			got[e.Type+" "+e.Subject] = e.Data
		})}
		go func() { _ = hooks.Serve(l) }() // until it is closed
		t.Cleanup(func() { _ = hooks.Close() })
		w := inBubble(t, registry, plan{net: n, flags: map[string][]string{"hosted": {apps}},
			file: "access: {open: true}\ntags: [{match: '**', fresh: 1m}]\nwebhooks:\n  - {url: 'http://hooks.test/a', events: [tag.moved, image.pushed]}\n  - {url: 'http://hooks.test/b', events: [pull.refused]}\n"})
		w.pulls("1", img)
		registry.PutImage(repo, "1", origintest.Spec{Seed: 1})
		_ = system.Sleep(t.Context(), 10*time.Minute)
		w.get(manifestPath("1")).is(t, http.StatusOK)
		_ = system.Sleep(t.Context(), 10*time.Minute)
		w.get(manifestPath("1")).is(t, http.StatusOK)
		w.image(apps+"/a", "1", "layer")
		w.get("/v2/not.configured/app/manifests/1").refuses(t, http.StatusForbidden, "DENIED")
		_ = system.Sleep(t.Context(), 10*time.Minute)
		mu.Lock()
		defer mu.Unlock()
		const kind = "com.github.tidepool-oci."
		if moved := got[kind+"tag.moved docker.io/"+repo+":1"]; len(got) < 2 || moved["digest"] == nil || got[kind+"image.pushed "+apps+"/a:1"] == nil {
			t.Errorf("%v", got)
		}
		if got[kind+"tag.moved "+apps+"/a:1"] != nil {
			t.Error("a new tag has moved")
		}
		if refused := got[kind+"pull.refused not.configured/app:1"]; refused["status"] != 403.0 {
			t.Errorf("%v", got)
		}
	})
}

// TestTagMovedFollowsWhatClientsGet checks that a webhook hears once of each deleted tag, and of each that a recall moves.
func TestTagMovedFollowsWhatClientsGet(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o, n, events := origintest.New(), new(origintest.Net), make(chan string, 100)
		l, err := n.Listen("hooks.test:80")
		if err != nil {
			t.Fatal(err)
		}
		hooks := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			var e struct {
				Subject string
				Data    struct {
					Digest  string
					Deleted bool
				}
			}
			_ = json.NewDecoder(r.Body).Decode(&e)
			events <- fmt.Sprint(e.Subject, " ", e.Data.Digest, e.Data.Deleted)
		})}
		go func() { _ = hooks.Serve(l) }() // until it is closed
		t.Cleanup(func() { _ = hooks.Close() })
		heard := func(want ...string) {
			t.Helper()
			time.Sleep(time.Hour)
			var got []string
			for len(events) > 0 {
				got = append(got, <-events)
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("%q, want %q", got, want)
			}
		}
		w := inBubble(t, o, plan{net: n, flags: map[string][]string{"hosted": {apps}},
			file: "access: {open: true}\ntags: [{match: '**', fresh: 0s}]\nwebhooks: [{url: 'http://hooks.test/', events: [tag.moved]}]"})
		good, tag := o.PutImage(repo, "1", origintest.Spec{}), "docker.io/"+repo+":1 "
		w.pulls("1", good)
		bad := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		w.pulls("1", bad)
		heard(tag + bad.Top.Digest.String() + "false")
		w.recall("app", bad.Top.Digest.String(), `,"dry_run":true`)
		heard()
		w.recall("app", bad.Top.Digest.String(), "")
		heard(tag + good.Top.Digest.String() + "false")
		w.recall("app", bad.Top.Digest.String(), `,"undo":true`)
		heard(tag + bad.Top.Digest.String() + "false")

		first := w.image(apps+"/a", "1", "first")
		w.manifest(apps+"/a", "2", first).is(t, http.StatusCreated)
		w.manifest(apps+"/a", "3", first).is(t, http.StatusCreated)
		second := content.Sum(w.image(apps+"/a", "1", "second")).String()
		heard(apps + "/a:1 " + second + "false")
		w.recall(apps+"/a", second, "")
		heard(apps + "/a:1 " + content.Sum(first).String() + "false")
		w.send(http.MethodDelete, at(apps+"/a", "1"), nil).is(t, http.StatusAccepted)
		heard(apps + "/a:1 true")
		w.send(http.MethodDelete, at(apps+"/a", content.Sum(first).String()), nil).is(t, http.StatusAccepted)
		heard(apps+"/a:2 true", apps+"/a:3 true")
	})
}

func TestHealthReportsAFailingWebhook(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: quarantineAll + "\nwebhooks: [{url: 'http://hooks.test/', events: [image.held]}]"})
		w.get(manifestPath("1")).is(t, http.StatusForbidden)
		health := w.admin("/healthz?verbose")
		health.is(t, http.StatusOK)
		health.includes(t, "[~] webhooks[0]: events are not being delivered")
	})
}
