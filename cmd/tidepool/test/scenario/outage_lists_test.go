package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const aDay = 24 * time.Hour

// replacesList sends a list named prod.
func (w *pool) replacesList(o inuse.ListOrder) (doc inuse.ListReplaced) {
	w.t.Helper()
	body, _ := json.Marshal(o)
	a := w.order(http.MethodPut, "/api/v1/lists/prod", string(body))
	a.is(w.t, http.StatusOK)
	if err := json.Unmarshal(a.body, &doc); err != nil {
		w.t.Fatal(err)
	}
	return doc
}

func (w *pool) hasListed(want int) {
	w.t.Helper()
	if got := docOf[inuse.Lists](w.t, w, "/api/v1/lists").Lists["prod"]; len(got) != want {
		w.t.Errorf("the list has %q, want %d images", got, want)
	}
}

func running(tag string, image *origintest.Image) string {
	return "app:" + tag + "@" + image.Top.Digest.String()
}

func listOf(images ...string) inuse.ListOrder { return inuse.ListOrder{Images: images} }

// TestListKeepsWhatNodesNeverAskFor has pods run an image for longer than any request counts, while the job that sends the list fails.
func TestListKeepsWhatNodesNeverAskFor(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		platforms := []string{"linux/arm64", "linux/amd64"}
		image := o.PutImage(repo, "1", origintest.Spec{Platforms: platforms})
		idle := o.PutImage(repo, "idle", origintest.Spec{Seed: 1})
		w := inBubble(t, o, plan{file: "in_use: {complete: never}"})
		doc := w.replacesList(inuse.ListOrder{Images: []string{running("1", image), "app:idle", "app:typo", "nowhere.test/app:1"},
			Platforms: platforms[:1]})
		if doc.Listed != 2 || len(doc.Skipped) != 2 || len(doc.Failed) != 0 {
			t.Errorf("want two images listed and two skipped, got %+v", doc)
		}
		time.Sleep(time.Minute)
		w.survives("2 of 4, withdrawn upstream, registry not configured")
		if w.store.Holds(image.Variants[1].Config.Digest) || len(w.store.Pins()) > 0 {
			t.Error("want no pin, and nothing of a platform that no node has")
		}

		time.Sleep(32 * aDay)
		o.PutImage(repo, "1", origintest.Spec{Seed: 2, Platforms: platforms})
		w.head(manifestPath("1")).is(t, http.StatusOK) // a poller
		w.close()
		w.open()
		time.Sleep(time.Minute)
		w.survives("2 of 4, withdrawn upstream, registry not configured")
		w.order(http.MethodPut, "/api/v1/offline", `{"offline":true}`).is(t, http.StatusOK)
		w.runs("1", image)
		w.runs("idle", idle)
	})
}

func TestOnlyACompleteListingRemovesImages(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		one, two := o.PutImage(repo, "1", origintest.Spec{}), o.PutImage(repo, "2", origintest.Spec{Seed: 1})
		o.PutImage(repo, "3", origintest.Spec{Seed: 2})
		w := inBubble(t, o)
		w.replacesList(listOf(running("1", one), running("2", two)))
		time.Sleep(time.Minute)
		for _, body := range []string{`{"images":[]}`, `{"images":["nowhere.test/app:1"]}`, `{"images":["app:2"`, `{"images":["app:2"],"clear":true}`} {
			w.order(http.MethodPut, "/api/v1/lists/prod", body).is(t, http.StatusBadRequest)
		}
		w.replacesList(inuse.ListOrder{Images: []string{"app:2"}, Partial: true})
		w.order(http.MethodPut, "/api/v1/offline", `{"offline":true}`).is(t, http.StatusOK)
		if doc := w.replacesList(listOf("app:2", "app:3")); len(doc.Failed) != 1 || doc.Left != 0 {
			t.Errorf("want one failure, and no image to leave: %+v", doc)
		}
		w.order(http.MethodPut, "/api/v1/offline", `{"offline":false}`).is(t, http.StatusOK)
		w.order(http.MethodPut, "/api/v1/lists/other", `{"clear":true}`).is(t, http.StatusOK)
		w.hasListed(2)

		if doc := w.replacesList(listOf(running("2", two))); doc.Left != 1 {
			t.Errorf("want one image to leave: %+v", doc)
		}
		w.hasListed(1)
		time.Sleep(6 * aDay)
		w.survives("2 of 2") // for a rollback
		time.Sleep(2 * aDay)
		w.survives("1 of 1")
		w.replacesList(inuse.ListOrder{Clear: true})
		w.hasListed(0)
	})
}

func TestListedImagesAreNoPins(t *testing.T) {
	bubble(t, "they stay within the budget", func(t *testing.T) {
		o := origintest.New()
		var images []string
		for n := range 3 {
			spec := origintest.Spec{Seed: uint64(n), Layers: []origintest.Layer{{Size: 400 << 10, Form: origintest.Raw}}}
			images = append(images, running(fmt.Sprint(n), o.PutImage(repo, fmt.Sprint(n), spec)))
		}
		w := inBubble(t, o, plan{flags: map[string][]string{"disk": {"1MiB"}}})
		w.replacesList(listOf(images...))
		time.Sleep(5 * time.Minute)
		if got := w.survival(); !strings.HasPrefix(got, "2 of 3") || !strings.Contains(got, "no room") {
			t.Errorf("%s images would survive an outage, want 2 of 3, no room", got)
		}
	})
	bubble(t, "a deletion upstream counts", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		w.replacesList(listOf(running("1", image)))
		time.Sleep(time.Hour)
		o.Untag(repo, "1")
		w.head(manifestPath("1"), asRuntime...).is(t, http.StatusNotFound)
		w.replacesList(listOf(running("1", image)))
		w.order(http.MethodPut, "/api/v1/offline", `{"offline":true}`).is(t, http.StatusOK)
		w.head(manifestPath("1"), asRuntime...).is(t, http.StatusNotFound)
	})
	bubble(t, "a list does not say what a tag points to", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "old", origintest.Spec{})
		current := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		w := inBubble(t, o)
		w.replacesList(listOf(running("1", old)))
		time.Sleep(time.Hour)
		w.survives("2 of 2")
		w.order(http.MethodPut, "/api/v1/offline", `{"offline":true}`).is(t, http.StatusOK)
		w.runs("1", current)
		w.get(digestPath(old.Top.Digest)).brings(t, old.Top.Content)
	})
}

func TestRetentionSparesListedImages(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		w := hosting(t, `push: {replaced: 1d, rules: [{on: "apps.test/**", newest: 1, keep: 1h}]}`)
		manifests := map[string][]byte{}
		for tag := range strings.FieldsSeq("by-tag by-digest unlisted main") {
			manifests[tag] = w.image("a", tag, "layer "+tag)
			time.Sleep(time.Second)
		}
		replaced := content.Sum(manifests["main"]).String()
		w.replacesList(listOf("a:by-tag", "a@"+content.Sum(manifests["by-digest"]).String(), "10.0.0.1:5000/apps.test/a:main@"+replaced))
		w.image("a", "main", "the next layer")
		time.Sleep(3 * aDay)
		w.hasTags("a", "by-digest by-tag main")
		w.has("a/manifests/"+replaced, manifests["main"])

		w.replacesList(listOf("a:main"))
		time.Sleep(6 * aDay)
		w.hasTags("a", "by-digest by-tag main")
		time.Sleep(2 * aDay)
		w.hasTags("a", "main")
		w.has("a/manifests/"+replaced, nil)
	})
}

func TestTokenOfAListCanOnlyReplaceThatList(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		const token = "the token of the list prod"
		file := filepath.Join(t.TempDir(), "token")
		write := func(text string) {
			if err := os.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(token)
		o := origintest.New()
		o.PutImage(repo, "1", origintest.Spec{})
		const closed = "access: {rules: [{who: 'network:10.9.9.9', may: [pull, admin]}]}\n"
		w := inBubble(t, o, plan{file: closed + fmt.Sprintf("in_use: {lists: {prod: {token_file: %q}}}", file)})
		send := func(url, method, path, token string) int {
			return w.sendTo(url, method, path, []byte(`{"images":["app:1"]}`), "Authorization", "Bearer "+token, "Content-Type", "application/json").status
		}
		if got := send(w.url, http.MethodPut, "/api/v1/lists/prod", token); got != http.StatusOK {
			t.Fatalf("the token cannot replace its list: %d", got)
		}
		operators := "http://" + w.AdminAddr.String()
		for _, r := range [][4]string{
			{w.url, http.MethodPut, "/api/v1/lists/prod", "another token, just as long"}, {w.url, http.MethodPut, "/api/v1/lists/prod", ""},
			{w.url, http.MethodPut, "/api/v1/lists/other", token}, {w.url, http.MethodPost, "/api/v1/warm", token},
			{w.url, http.MethodGet, manifestPath("1"), token},
			{operators, http.MethodPost, "/api/v1/purge", token}, {operators, http.MethodGet, "/api/v1/lists", token},
		} {
			if got := send(r[0], r[1], r[2], r[3]); got < 400 || got >= 500 {
				t.Errorf("%q: want a refusal, got %d", r, got)
			}
		}
		write("short")
		for _, old := range []string{token, "short"} {
			if got := send(w.url, http.MethodPut, "/api/v1/lists/prod", old); got != http.StatusForbidden {
				t.Errorf("%q after the file has changed: want 403, got %d", old, got)
			}
		}
	})
}

// TestAllMembersHaveAList sends lists to different members, as a Service does.
func TestAllMembersHaveAList(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	all := membersOf(t, o, 3, "")
	one, two := o.PutImage(repo, "1", origintest.Spec{}), o.PutImage(repo, "2", origintest.Spec{Seed: 1})
	all[0].replacesList(listOf(running("1", one), "app:2"))
	if doc := all[1].replacesList(listOf("app:2")); doc.Left != 1 || len(doc.Silent) > 0 {
		t.Errorf("want one image to leave, at all members: %+v", doc)
	}
	for _, w := range all {
		want := []string{"docker.io/" + repo + "@" + two.Top.Digest.String()}
		if got := docOf[inuse.Lists](t, w, "/api/v1/lists").Lists["prod"]; !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", w.cluster.Name, got, want)
		}
	}
	if !testenv.Long { // completion begins after ten seconds of real time
		return
	}
	deadline := time.After(2 * time.Minute)
	for tick := time.Tick(250 * time.Millisecond); all[2].survival() != "2 of 2"; {
		select {
		case <-tick:
		case <-deadline:
			t.Fatalf("%s images would survive an outage, want 2 of 2", all[2].survival())
		}
	}
	for _, w := range all {
		w.order(http.MethodPut, "/api/v1/offline", `{"offline":true}`).is(t, http.StatusOK)
	}
	all[2].runs("1", one)
	all[0].runs("2", two)
}
