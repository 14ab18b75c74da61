package scenario

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/docs"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// policies returns the complete configurations of the manual's page about new images, with other paths.
func policies(t *testing.T, paths ...string) (all []string) {
	t.Helper()
	page, err := docs.Pages.ReadFile("new-images.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?ms)^```yaml\n(.*?)^```").FindAllStringSubmatch(string(page), -1) {
		all = append(all, strings.NewReplacer(paths...).Replace(m[1]))
	}
	if len(all) != 5 {
		t.Fatalf("%d policies", len(all))
	}
	return all
}

// at returns the path of a tag or a digest in another repository.
func at(repo, reference string) string { return "/v2/" + repo + "/manifests/" + reference }

// TestPublicImagesWait checks the first policy of the manual: a tag gives the image before, also by its digest, and tells that; images of
// one's own do not wait. What was served before the rule is old.
func TestPublicImagesWait(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		w := inBubble(t, o, plan{registries: map[string]string{"docker.io": "http://hub.test", "ghcr.io": "http://hub.test"}})
		w.pulls("1", old)
		w.close()
		w.plan.file = policies(t, "/var/log/tidepool", t.TempDir())[0]
		w.open()
		w.pulls("1", old)

		next := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 1})
		o.PutImage("acme/app", "1", origintest.Spec{Seed: 2})
		own := o.PutImage("acme/app", "1", origintest.Spec{Seed: 3})
		time.Sleep(time.Hour)
		w.get(at("ghcr.io/acme/app", "1")).brings(t, own.Top.Content)
		for range 2 {
			w.pulls("1", old)
			w.head(manifestPath("1")).has(t, "Docker-Content-Digest", old.Top.Digest.String())
			w.isRefused(t, "new here, served from 2000-01-04 ", digestPath(next.Top.Digest), digestPath(next.Variants[0].Manifest.Digest))
			waits := docOf[health.Status](t, w, "/api/v1/status").Waiting
			if x := w.store.Stats(); x.HeldTags != 1 || x.RefusedTags != 0 || x.RefusedNew[0] == 0 || x.RefusedNew[1] > 0 {
				t.Errorf("%+v", x)
			}
			if len(waits) != 1 || waits[0].Newest != next.Top.Digest.String() || waits[0].Served != old.Top.Digest.String() {
				t.Errorf("%+v", waits)
			}
			was := docOf[images.History](t, w, "/api/v1/history?image=app:1").Places[0].Was
			if len(was) != 2 || was[0].From.IsZero() || !was[1].Served {
				t.Errorf("%+v", was)
			}
			w.close()
			w.open()
		}
		o.Delete(repo, old.Top.Digest) // as registries do with what has no tag
		first := o.PutImage(repo, "first", origintest.Spec{Platforms: []string{"linux/amd64"}, Seed: 4})
		w.isRefused(t, "new here", manifestPath("first"))
		w.pulls("1", old)
		time.Sleep(3 * day)
		w.pulls("first", first)
		w.pulls("1", next)
		if waits := docOf[health.Status](t, w, "/api/v1/status").Waiting; len(waits) > 0 {
			t.Errorf("%+v", waits)
		}
	})
}

// TestOnlyApprovedImages checks the third policy of the manual: an image is refused until an operator admits it, and then that digest
// is served.
func TestOnlyApprovedImages(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		w := inBubble(t, o, plan{file: policies(t)[2] + "\naccess: {open: true}\nupstreams: {apps.corp: {type: hosted}}\n"})
		admit := func(more string) (doc newimages.Admitted) {
			t.Helper()
			a := w.order("POST", "/api/v1/admit", `{"image":"app:1"`+more+`}`)
			a.is(t, http.StatusOK)
			if err := json.Unmarshal(a.body, &doc); err != nil {
				t.Error(err)
			}
			return doc
		}
		refused := []string{manifestPath("1"), digestPath(image.Top.Digest), digestPath(image.Variants[0].Manifest.Digest)}
		w.isRefused(t, "not approved here", refused...)
		if doc := admit(`,"dry_run":true`); doc.Admitted || doc.Served != "" || !strings.Contains(doc.Refused, "not approved") || doc.Rule != "admit.rules[0]" {
			t.Errorf("%+v", doc)
		}
		w.isRefused(t, "not approved here", refused...)
		w.order("POST", "/api/v1/admit", `{"image":"app:1"}`).is(t, http.StatusBadRequest)
		if doc := admit(`,"because":"tested"`); !doc.Admitted || doc.Served != image.Top.Digest.String() {
			t.Errorf("%+v", doc)
		}
		if saved, err := os.ReadFile(filepath.Join(w.plan.dir, "store", "admissions.jsonl")); err != nil || !strings.Contains(string(saved), `"because":"tested"`) {
			t.Errorf("it is not on disk: %s, %v", saved, err)
		}
		w.pulls("1", image)
		o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 1})
		time.Sleep(30 * day)
		w.pulls("1", image)
		w.close()
		w.open()
		w.pulls("1", image)
		w.recall("app", image.Top.Digest.String(), "")
		w.isRecalled(t, digestPath(image.Top.Digest))
		w.get(manifestPath("1")).refuses(t, http.StatusForbidden, "UNSUPPORTED")

		w.image("apps.corp/a", "1", "pushed here")
		w.get(at("apps.corp/a", "1")).is(t, http.StatusOK)
	})
}

// TestAdmitInCluster checks that all members hold an image back, also if the one that knows its tag is lost with its disk, and that an
// order reaches them at once.
func TestAdmitInCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	old := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	all := membersOf(t, o, 3, "tags: [{match: '**', fresh: 0s}]\nadmit: {rules: [{on: 'docker.io/**', age: 3d, if_none: serve}]}")
	tag := content.Ref{Registry: "docker.io", Repo: repo, Kind: content.KindManifest, Tag: "1"}
	all[0].store.AddAdmissions(cache.AdmissionRecord{Registry: tag.Registry, Repo: repo, Tag: "1",
		Periods: []cache.AdmissionPeriod{{Digest: old.Top.Digest, First: time.Now().Add(-30 * day), Last: time.Now()}}})
	for _, w := range all {
		for deadline := time.Now().Add(time.Minute); len(w.store.AdmissionOf(tag).Periods) == 0; time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s has no admission record of %s, want the one added at the first member", w.cluster.Name, tag.Tag)
			}
		}
	}
	for _, w := range all {
		w.pulls("1", old)
	}
	next := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 1})
	first := o.PutImage(repo, "first", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 2})
	for i, w := range all {
		w.pulls("1", old)
		w.get(digestPath(next.Top.Digest)).refuses(t, http.StatusForbidden, "UNSUPPORTED")
		w.get(manifestPath("first")).brings(t, first.Top.Content)
		other := all[(i+1)%len(all)] // a client may ask another member for what a tag has just given
		other.get(digestPath(first.Top.Digest)).is(t, http.StatusOK)
		other.get(digestPath(first.Variants[1].Manifest.Digest)).is(t, http.StatusOK)
	}

	owner := all[0].cluster.Router.Order(tag)[0]
	i := slices.IndexFunc(all, func(w *pool) bool { return w.cluster.Name == owner })
	all[i].close()
	all = slices.Delete(all, i, i+1)
	for _, w := range all {
		w.pulls("1", old)
	}
	if a := all[1].order("POST", "/api/v1/admit", `{"image":"app:1","because":"urgent"}`); a.status != http.StatusOK {
		t.Errorf("%s", a.body)
	}
	for _, w := range all {
		w.pulls("1", next)
	}
}

// TestTagWhoseOldImagesAreGone checks that clients get all of a new image that a tag gives because the older one is recalled, also by
// its digest, and after a restart.
func TestTagWhoseOldImagesAreGone(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', age: 3d}]}"})
		w.pulls("1", old)
		time.Sleep(4 * day)
		next := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 1})
		time.Sleep(time.Hour)
		w.pulls("1", old)
		w.isRefused(t, "new here", digestPath(next.Top.Digest))
		w.recall("app", old.Top.Digest.String(), "")
		w.head(manifestPath("1")).has(t, "Docker-Content-Digest", next.Top.Digest.String())
		for range 2 {
			w.get(digestPath(next.Top.Digest)).is(t, http.StatusOK)
			w.get(digestPath(next.Variants[1].Manifest.Digest)).is(t, http.StatusOK)
			w.get(blobPath(next.Variants[1].Layers[0].Digest)).is(t, http.StatusOK)
			w.close()
			w.open()
		}
	})
}

// TestDigestThatDoesNotExist checks that a client cannot have digests remembered that no registry has.
func TestDigestThatDoesNotExist(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', age: 3d}]}"})
		w.pulls("1", o.PutImage(repo, "1", origintest.Spec{}))
		for range 2 {
			before, _ := w.store.AdmissionList().Since(0)
			w.get(digestPath(content.Sum([]byte(time.Now().String())))).is(t, http.StatusNotFound)
			if after, _ := w.store.AdmissionList().Since(0); len(after) != len(before) {
				t.Errorf("%d records, %d before", len(after), len(before))
			}
			time.Sleep(4 * day)
		}
	})
}
