package scenario

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// recall recalls an image by its digest, or takes that back.
func (w *pool) recall(name, digest, more string) (doc recalls.Recalled) {
	w.t.Helper()
	a := w.order("POST", "/api/v1/recall", fmt.Sprintf(`{"images":[%q],"because":"GHSA-1"%s}`, name+"@"+digest, more))
	a.is(w.t, http.StatusOK)
	if err := json.Unmarshal(a.body, &doc); err != nil || len(doc.Images) != 1 || doc.Images[0].Error != "" {
		w.t.Errorf("%s: %v", a.body, err)
	}
	return doc
}

// isRecalled checks that a client is refused because the image is recalled.
func (w *pool) isRecalled(t *testing.T, paths ...string) {
	t.Helper()
	w.isRefused(t, "recalled: GHSA-1", paths...)
}

// TestRecall checks that a recalled image is refused with everything that belongs to it, and that its tag gives the last digest before
// it, also after a restart, if the image is pinned, and if the tag never gets old.
func TestRecall(t *testing.T) {
	for _, file := range []string{"", `tags: [{match: "**", fresh: forever}]`} {
		bubble(t, file, func(t *testing.T) {
			o := origintest.New()
			two := []string{"linux/amd64", "linux/arm64"}
			good := o.PutImage(repo, "1", origintest.Spec{Platforms: two})
			w := inBubble(t, o, plan{file: file})
			w.pulls("1", good)
			bad := o.PutImage(repo, "1", origintest.Spec{Platforms: two, Seed: 1})
			if file == "" {
				time.Sleep(time.Hour)
			} else {
				w.order("POST", "/api/v1/purge", `{"images":["app:1"]}`).is(t, http.StatusOK)
				w.get(digestPath(good.Top.Digest)).is(t, http.StatusOK)
			}
			w.pulls("1", bad)
			w.order("POST", "/api/v1/warm", `{"images":["app:1"],"pin":true}`).is(t, http.StatusOK)

			refused := []string{digestPath(bad.Top.Digest)}
			for _, v := range bad.Variants {
				refused = append(refused, digestPath(v.Manifest.Digest), blobPath(v.Config.Digest), blobPath(v.Layers[0].Digest))
			}
			plan := w.recall("app", bad.Top.Digest.String(), `,"dry_run":true`)
			w.pulls("1", bad)
			done := w.recall("app", bad.Top.Digest.String(), "")
			for _, doc := range []recalls.Recalled{plan, done} {
				if i := doc.Images[0]; len(i.Platforms) != 2 || !i.Known || len(doc.Tags) != 1 || doc.Tags[0].Now != good.Top.Digest.String() {
					t.Errorf("%+v", doc)
				}
			}
			for range 2 {
				w.isRecalled(t, refused...)
				w.pulls("1", good)
				w.close()
				w.open()
			}
			if list := docOf[recalls.Document](t, w, "/api/v1/recalls"); len(list.Images) != 1 || list.Images[0].Because != "GHSA-1" {
				t.Errorf("%+v", list)
			}
			w.recall("app", bad.Top.Digest.String(), `,"undo":true`)
			w.pulls("1", bad)
			for _, path := range refused {
				w.get(path).is(t, http.StatusOK)
			}
		})
	}
}

// TestRecallOfTheOnlyDigest checks that a tag without an earlier digest is refused until its registry has another one.
func TestRecallOfTheOnlyDigest(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		bad := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		w.pulls("1", bad)
		w.recall("app", bad.Top.Digest.String(), "")
		w.isRecalled(t, manifestPath("1"))
		o.Forget()
		for range 20 {
			w.isRecalled(t, manifestPath("1"))
		}
		if n := o.Count(); n > 1 {
			t.Errorf("the registry got %d requests", n)
		}
		right := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(2 * time.Minute)
		w.pulls("1", right)
	})
}

// TestRecallOfUnknownImage checks that the platforms of an image that nobody has pulled are refused.
func TestRecallOfUnknownImage(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		one := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		two := o.PutImage(repo, "2", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 1})
		w := inBubble(t, o)
		w.recall("app", one.Top.Digest.String(), "")
		w.isRecalled(t, digestPath(one.Variants[0].Manifest.Digest), digestPath(one.Top.Digest))
		w.recall("app", two.Variants[0].Manifest.Digest.String(), "")
		w.get(manifestPath("2")).brings(t, two.Top.Content)
		w.isRecalled(t, digestPath(two.Variants[0].Manifest.Digest))
		w.get(digestPath(two.Variants[1].Manifest.Digest)).is(t, http.StatusOK)
		w.order("POST", "/api/v1/recall", `{"images":["app:2"],"because":"x"}`).is(t, http.StatusOK)
	})
}

// TestTagMovesToRecalled checks that a tag gives the image before, by HEAD and by GET, if its registry moves it to an index that nobody has
// pulled, and whose platforms are recalled.
func TestTagMovesToRecalled(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		good := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		w := inBubble(t, o)
		w.pulls("1", good)
		next := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 1})
		for _, v := range next.Variants {
			w.recall("app", v.Manifest.Digest.String(), "")
		}
		time.Sleep(time.Hour)
		w.head(manifestPath("1")).has(t, "Docker-Content-Digest", good.Top.Digest.String())
		w.pulls("1", good)
		w.head(manifestPath("1")).has(t, "Docker-Content-Digest", good.Top.Digest.String())
	})
}

// TestRecalledByUpstream checks that a client is told that an image is recalled if its registry is another tidepool, which has recalled it.
func TestRecalledByUpstream(t *testing.T) {
	o := origintest.New()
	bad := o.PutImage(repo, "1", origintest.Spec{})
	first := fill(t, plan{registries: map[string]string{"docker.io": origintest.Serve(t, o).URL}})
	first.recall("app", bad.Top.Digest.String(), "")
	second := fill(t, plan{registries: map[string]string{"docker.io": first.url}})
	a := second.get(manifestPath(bad.Top.Digest.String()))
	a.refuses(t, http.StatusForbidden, "UNSUPPORTED")
	a.has(t, "Cache-Status", "tidepool; detail=recalled")
	if !strings.Contains(string(a.body), "recalled: GHSA-1") || strings.Contains(string(a.body), "credentials") {
		t.Errorf("%s", a.body)
	}
}

// TestRecallOfPushedImage checks that a recalled image cannot be pushed or imported again, also as a part of an index, and that a layer
// that another image needs is served.
func TestRecallOfPushedImage(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := hosting(t, "")
		base, harmful := []byte("a base that many images have"), []byte("harmful")
		w.blob("app", []byte("{}"))
		w.blob("app", base)
		w.blob("app", harmful)
		bad := manifestOf(nil, base, harmful)
		w.image("app", "1", "good")
		w.manifest("app", "1", bad).is(t, http.StatusCreated)
		digest := content.Sum(bad).String()
		w.recall(apps+"/app", digest, "")

		good := w.get("/v2/app/manifests/1")
		good.is(t, http.StatusOK)
		if bytes.Equal(good.body, bad) {
			t.Error("the tag gives the recalled image")
		}
		w.get("/v2/app/manifests/"+digest).refuses(t, http.StatusForbidden, "UNSUPPORTED")
		w.get("/v2/app/blobs/"+content.Sum(base).String()).refuses(t, http.StatusForbidden, "UNSUPPORTED")
		w.manifest("app", "2", bad).refuses(t, http.StatusForbidden, "UNSUPPORTED")
		w.manifest("app", "2", indexOf(nil, descOf(imageType, bad))).refuses(t, http.StatusForbidden, "UNSUPPORTED")

		w.head("/v2/other/blobs/"+content.Sum(base).String()).is(t, http.StatusNotFound) // so a client sends it
		w.blob("other", []byte("{}"))
		w.blob("other", base)
		w.manifest("other", "1", manifestOf(nil, base)).is(t, http.StatusCreated)
		w.has("other/blobs/"+content.Sum(base).String(), base)
		w.has("app/blobs/"+content.Sum(base).String(), base)
		w.get("/v2/app/blobs/"+content.Sum(harmful).String()).refuses(t, http.StatusForbidden, "UNSUPPORTED")
	})
}

// TestIndexWithAPlatformOfAnEarlierRecall checks that a recall which names no index does not widen: the index is served while it has a platform
// that is not recalled, unless it has what a recalled index has.
func TestIndexWithAPlatformOfAnEarlierRecall(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o, two := origintest.New(), []string{"linux/amd64", "linux/arm64"}
		w := inBubble(t, o, plan{file: `tags: [{match: "**", fresh: 0s}]`})
		good := o.PutImage(repo, "1", origintest.Spec{Platforms: two})
		w.pulls("1", good)
		image := o.PutImage(repo, "1", origintest.Spec{Platforms: two, Seed: 1})
		w.pulls("1", image)
		amd, arm := image.Variants[0], image.Variants[1]
		w.recallAlone(arm.Manifest.Digest)
		w.get(manifestPath("1")).brings(t, image.Top.Content)
		for _, path := range []string{digestPath(image.Top.Digest), digestPath(amd.Manifest.Digest), blobPath(amd.Layers[0].Digest)} {
			w.get(path).is(t, http.StatusOK)
		}
		w.isRecalled(t, digestPath(arm.Manifest.Digest), blobPath(arm.Layers[0].Digest))

		w.recallAlone(amd.Manifest.Digest)
		w.isRecalled(t, digestPath(image.Top.Digest))
		w.pulls("1", good)

		bad, other := o.PutImage(repo, "2", origintest.Spec{Platforms: two, Seed: 2}), good.Variants[1].Manifest
		w.recall("app", bad.Top.Digest.String(), "")
		entry := func(m *origintest.Content, architecture string) desc {
			d := descOf(imageType, m.Bytes())
			d["platform"] = desc{"os": "linux", "architecture": architecture}
			return d
		}
		o.PutManifest(repo, "3", indexType, origintest.Bytes(indexOf(nil, entry(bad.Variants[0].Manifest.Content, "amd64"), entry(other.Content, "arm64"))))
		w.isRecalled(t, manifestPath("3"))
	})
}

// TestOwnListCountsFirst checks that a member refuses pushed images by its own list, although the members that have them would serve them.
func TestOwnListCountsFirst(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	all := membersOf(t, origintest.New(), 2, "access: {open: true}\nupstreams: {"+apps+": {type: hosted}}")
	for _, w := range all {
		w.host.Lists.Close() // as if the other one ran a version without recalls
	}
	for i := range 8 {
		name := fmt.Sprint(apps, "/app", i)
		digest := content.Sum(all[0].image(name, "1", name)).String()
		if _, err := all[0].store.AddRecalls(cache.Recall{Digest: digest, Reason: "GHSA-1", At: time.Now()}); err != nil {
			t.Fatal(err)
		}
		all[0].isRecalled(t, at(name, "1"), at(name, digest))
		all[0].image(name, "2", "another")
		all[0].get(at(name, "2")).is(t, http.StatusOK)
	}
}

// TestStoppedMemberIsNamed checks that the list of who has pulled an image names a member that was stopped, also at one that has restarted since.
func TestStoppedMemberIsNamed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	all := membersOf(t, origintest.New(), 3, "")
	unknown := func(w *pool) (why string) {
		members := w.pullsOf("")
		if len(members) != 3 || members[2].Member != "m2" {
			t.Fatalf("%+v", members)
		}
		return members[2].Unknown
	}
	all[2].close()
	unknown(all[0])
	all[1].close()
	all[1].open()
	if why := unknown(all[1]); !strings.Contains(why, "it has left the cluster") && why != "it is not responding" {
		t.Error(why)
	}
	all[2].open()
	for !strings.Contains(unknown(all[0]), "the audit log is off") { // its own answer
		time.Sleep(20 * time.Millisecond)
	}
}

// TestRecallInCluster checks that all members refuse a recalled image: those that are there, one that was away, and a new one. One that
// does not answer is named.
func TestRecallInCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	good := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	all := membersOf(t, o, 3, `tags: [{match: "**", fresh: 0s}]`)
	for _, w := range all {
		w.pulls("1", good)
	}
	bad := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 1})
	for _, w := range all {
		w.pulls("1", bad)
	}
	began := time.Now()
	if doc := all[1].recall("app", bad.Top.Digest.String(), ""); doc.Confirmed != 3 || len(doc.Silent) > 0 || time.Since(began) > defaultTiming.MemberTimeout ||
		len(doc.Tags) != 1 || doc.Tags[0].Now != good.Top.Digest.String() {
		t.Errorf("%+v after %v", doc, time.Since(began))
	}
	refused := []string{digestPath(bad.Top.Digest), digestPath(bad.Variants[1].Manifest.Digest), blobPath(bad.Variants[0].Layers[0].Digest)}
	for _, w := range all {
		w.isRecalled(t, refused...)
		w.pulls("1", good)
	}

	other := o.PutImage(repo, "2", origintest.Spec{Seed: 2})
	for _, w := range all {
		w.pulls("2", other)
	}
	all[2].close()
	if doc := all[0].recall("app", other.Top.Digest.String(), ""); doc.Confirmed != 2 {
		t.Errorf("%+v", doc)
	}
	all[2].open()
	all[2].isRecalled(t, digestPath(other.Top.Digest), blobPath(other.Blobs[0].Digest))
	awaitMembers(t, all) // m2 serves as soon as one member has sent its lists, and m0 may not have heard of its return yet

	if err := all[1].cluster.Server.Close(); err != nil { // it still takes part in gossip
		t.Fatal(err)
	}
	if doc := all[0].recall("app", other.Top.Digest.String(), `,"undo":true`); !slices.Contains(doc.Silent, "m1") {
		t.Errorf("%+v", doc)
	}
	all[2].get(digestPath(other.Top.Digest)).is(t, http.StatusOK)
}

// TestLayerOfAnotherMembersImage checks that a layer of a recalled image is served by a member that does not know the other image that
// needs it.
func TestLayerOfAnotherMembersImage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	bad := o.PutImage(repo, "bad", origintest.Spec{})
	layer := bad.Variants[0].Layers[0]
	text := manifestOf(desc{"annotations": desc{"version": "2"}}, layer.Content.Bytes())
	o.PutBlob(repo, origintest.Bytes([]byte("{}")))
	o.PutManifest(repo, "good", imageType, origintest.Bytes(text))
	all := membersOf(t, o, 2, "")
	all[0].pulls("bad", bad)
	all[0].recall("app", bad.Top.Digest.String(), "")
	for _, w := range all {
		w.isRecalled(t, blobPath(layer.Digest))
	}
	all[0].get(manifestPath("good")).is(t, http.StatusOK)
	time.Sleep(200 * time.Millisecond) // for so long the other member's answer counts
	for _, w := range all {
		w.get(blobPath(layer.Digest)).brings(t, layer.Content)
	}
}

// pullsOf returns who has pulled recalled images.
func (w *pool) pullsOf(images string) []recalls.MemberPulls {
	w.t.Helper()
	var doc recalls.Pulls
	a := w.order("POST", "/api/v1/pulls", `{"images":[`+images+`]}`)
	if err := json.Unmarshal(a.body, &doc); err != nil || a.status != http.StatusOK || len(doc.Members) == 0 {
		w.t.Fatalf("%v: %s", err, a.body)
	}
	return doc.Members
}

// TestRecallPulls checks that the list of clients that have pulled a recalled image is complete, with the older files of the audit log.
func TestRecallPulls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	bad := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	other := o.PutImage(repo, "2", origintest.Spec{Seed: 1})
	p := plan{registries: map[string]string{"docker.io": origintest.Serve(t, o).URL}}
	log := audits(t, &p)
	w := fill(t, p)
	pullsOf := func(image *origintest.Image) recalls.MemberPulls {
		return w.pullsOf(`"app@` + image.Top.Digest.String() + `"`)[0]
	}
	if m := pullsOf(bad); len(m.Pulls) > 0 || m.Since.IsZero() || m.Unknown != "" {
		t.Errorf("%+v", m)
	}
	rotate := func(name string, pack bool) {
		w.close() // so that all is written
		text, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		if pack {
			var b bytes.Buffer
			z := gzip.NewWriter(&b)
			_, _ = z.Write(text)
			_ = z.Close()
			text = b.Bytes()
		}
		if err := os.WriteFile(filepath.Join(filepath.Dir(log), name), text, 0o600); err != nil {
			t.Fatal(err)
		}
		_ = os.Remove(log)
		w.open()
	}
	w.get(digestPath(bad.Variants[0].Manifest.Digest)).is(t, http.StatusOK)
	rotate("audit.jsonl.2.gz", true)
	w.head(manifestPath("1")).is(t, http.StatusOK)
	rotate("audit-20261220.jsonl", false)
	w.pulls("2", other)
	w.get(digestPath(bad.Top.Digest)).is(t, http.StatusOK)
	w.close()
	w.open()
	w.recall("app", bad.Top.Digest.String(), "")
	m, requests := pullsOf(bad), 0
	for _, pull := range m.Pulls {
		requests += pull.Requests
		if pull.Client != "127.0.0.1" || pull.Image != "docker.io/"+repo {
			t.Errorf("%+v", pull)
		}
	}
	if requests != 3 || len(m.Pulls) != 2 || len(m.Missing) > 0 {
		t.Errorf("%+v", m)
	}

	off := fill(t, plan{registries: p.registries})
	if all := off.pullsOf(""); !strings.Contains(all[0].Unknown, "the audit log is off") {
		t.Errorf("%+v", all)
	}
}
