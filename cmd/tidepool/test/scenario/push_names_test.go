package scenario

import (
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestPushUnderOtherNames has pushes under the names of registries that are pulled from.
func TestPushUnderOtherNames(t *testing.T) {
	const free, closed = "docker.io/library/app", "docker.io/corp/own"
	test := func(t *testing.T, file string) *pool {
		o := origintest.New()
		o.PutImage("library/app", "1", origintest.Spec{})
		return inBubble(t, o, plan{file: "access: {open: true}\n" + file})
	}
	bubble(t, "refused", func(t *testing.T) {
		w := test(t, "")
		a := w.manifest(free, "1", manifestOf(nil))
		a.refuses(t, 405, "UNSUPPORTED")
	})
	bubble(t, "online", func(t *testing.T) {
		w := test(t, "upstreams: {docker.io: {push: true}}\n")
		w.get("/v2/"+free+"/manifests/1").is(t, 200)
		time.Sleep(time.Second)
		image := w.image(free, "1", "layer")
		w.has("library/app/manifests/1", image) // by the short name too
		own := w.image(closed, "1", "layer")
		time.Sleep(time.Hour)
		w.has(free+"/manifests/1", image) // although the registry has another one
		w.has(free+"/manifests/"+content.Sum(image).String(), image)
		w.has(closed+"/manifests/1", own) // the registry has no such image
		if a := w.get("/v2/corp/own/tags/list"); !strings.Contains(string(a.body), `"tags":["1"]`) {
			t.Errorf("tags: %s", a.body)
		}
		a := w.manifest("library/app", "1", image) // 52: whose name is this?
		a.refuses(t, 403, "DENIED")
		if !strings.Contains(string(a.body), "/docker.io/library/app") {
			t.Errorf("the right name is missing: %s", a.body)
		}
	})
	bubble(t, "wins", func(t *testing.T) {
		w := test(t, "upstreams: {docker.io: {push: true}}\npush: {rules: [{on: docker.io/library/**, wins: true}]}\n")
		image := w.image(free, "1", "layer")
		time.Sleep(time.Hour)
		w.has(free+"/manifests/1", image)
	})
	bubble(t, "offline", func(t *testing.T) {
		w := test(t, "offline: true\n")
		image := w.image(free, "1", "layer")
		index := indexOf(nil, descOf(imageType, image), descOf(imageType, []byte("another platform")))
		w.manifest(free, "2", index).is(t, 201)
		time.Sleep(49 * time.Hour)
		w.has("library/app/manifests/1", image)
		w.has("library/app/manifests/2", index)
		w.has("library/app/blobs/"+content.Sum([]byte("layer")).String(), []byte("layer"))
		if a := w.get("/v2/library/app/tags/list"); !strings.Contains(string(a.body), `"tags":["1","2"]`) {
			t.Errorf("tags: %s", a.body)
		}
		w.close()
		w.open()
		w.has("library/app/manifests/1", image)
	})
}

// TestRetag rolls tags back.
func TestRetag(t *testing.T) {
	order := func(t *testing.T, w *pool, body string) {
		t.Helper()
		w.sendTo("http://"+w.AdminAddr.String(), "POST", "/api/v1/tag", []byte(body), "Content-Type", "application/json").is(t, 200)
	}
	bubble(t, "hosted", func(t *testing.T) {
		w := hosting(t, "")
		old := w.image("a", "1", "old")
		w.image("a", "1", "new")
		order(t, w, `{"image":"a@`+content.Sum(old).String()+`","tag":"1"}`)
		w.has("a/manifests/1", old)
		if a := w.admin("/api/v1/history?image=a:1"); strings.Count(string(a.body), `"held":true`) != 3 {
			t.Errorf("history: %s", a.body)
		}
		time.Sleep(49 * time.Hour)
		w.has("a/blobs/"+content.Sum([]byte("old")).String(), []byte("old"))
	})
	bubble(t, "of another registry", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		w.pulls("1", old)
		broken := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(time.Hour)
		w.pulls("1", broken)
		order(t, w, `{"image":"app@`+old.Top.Digest.String()+`","tag":"1"}`)
		time.Sleep(time.Hour)
		w.pulls("1", old)
		order(t, w, `{"image":"app:1"}`)
		w.pulls("1", broken)
	})
}

// TestPushWithoutRights has a client that waits for 100 Continue. It must get the refusal without sending the body.
// Guards against CVE-2026-50195.
func TestPushWithoutRights(t *testing.T) {
	bubble(t, "refused", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{flags: map[string][]string{"hosted": {apps}}})
		sent := false
		body := reading(func(p []byte) (int, error) { sent = true; return 0, io.EOF })
		w.client.Transport.(*http.Transport).ExpectContinueTimeout = time.Hour
		w.send("POST", "/v2/"+apps+"/a/blobs/uploads/?digest="+content.Sum(nil).String(), stream{body}, "Expect", "100-continue").refuses(t, 403, "DENIED")
		if sent {
			t.Error("the body was sent")
		}
	})
	bubble(t, "taken", func(t *testing.T) {
		w := hosting(t, "")
		w.client.Transport.(*http.Transport).ExpectContinueTimeout = time.Hour
		began := time.Now()
		w.send("PUT", w.begin("a")+"?digest="+content.Sum([]byte("x")).String(), []byte("x"), "Expect", "100-continue").is(t, 201)
		if took := time.Since(began); took > time.Second {
			t.Errorf("100 Continue came after %v", took)
		}
	})
}

type reading func([]byte) (int, error)

func (r reading) Read(p []byte) (int, error) { return r(p) }

// TestPushInAudit has the lines of the audit log for pushes and deletes, and the answers to orders that would remove pushed images.
func TestPushInAudit(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		w := inBubble(t, origintest.New(), plan{
			file: "access: {open: true, audit: " + path + "}\n", flags: map[string][]string{"hosted": {apps}, "default-upstream": {apps}},
		})
		image := w.image("a", "1", "layer")
		for order, want := range map[string]string{"purge": "tidepool delete " + apps + "/a:1", "unpin": "tidepool delete " + apps + "/a:1"} {
			a := w.sendTo("http://"+w.AdminAddr.String(), "POST", "/api/v1/"+order, []byte(`{"images":["a:1"]}`), "Content-Type", "application/json")
			if !strings.Contains(string(a.body), want) {
				t.Errorf("%s: %s", order, a.body)
			}
		}
		w.has("a/manifests/1", image)
		w.send("DELETE", "/v2/a/manifests/"+content.Sum(image).String(), nil).is(t, 202)
		w.close()
		var got []string
		for _, e := range events(t, path) {
			if e["order"] == nil {
				got = append(got, words(e, "action", "result", "repository", "tag", "digest"))
			}
		}
		d := content.Sum(image).String()
		if want := []string{"push ok a 1 " + d, "pull ok a 1 " + d, "delete ok a - " + d}; !slices.Equal(got, want) {
			t.Errorf("got  %q\nwant %q", got, want)
		}
	})
}
