package command

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// pushed pushes an image to a running tidepool.
func pushed(t *testing.T, s *server.Server, repo, tag string, img *origintest.Image) {
	t.Helper()
	if err := img.Push(t.Context(), "http://"+s.Addr.String(), repo, tag); err != nil {
		t.Fatal(err)
	}
}

// has reports whether a running tidepool has a manifest.
func has(t *testing.T, s *server.Server, repo, ref string) bool {
	t.Helper()
	res, err := http.Get("http://" + s.Addr.String() + "/v2/" + repo + "/manifests/" + ref)
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	return res.StatusCode == http.StatusOK
}

func TestDeleteCommand(t *testing.T) {
	s := running(t, origintest.Serve(t, origintest.New()).URL, `
access: {open: true}
upstreams: {apps.test: {type: hosted}}
push: {rules: [{on: apps.test/fixed, immutable: true}]}
`)
	const repo = "apps.test/app"
	one, two := origintest.Build(origintest.Spec{}), origintest.Build(origintest.Spec{Seed: 1})
	sbom := origintest.BuildArtifact(one.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("{}")))
	for _, tag := range []string{"1.0", "1", "latest"} {
		pushed(t, s, repo, tag, one)
	}
	pushed(t, s, repo, "2.0", two)
	pushed(t, s, repo, "", sbom)
	pushed(t, s, "apps.test/fixed", "1", one)
	from := "--from=http://" + s.Addr.String()
	run := func(want int, line ...string) (doc deletion.Plan, errs string) {
		t.Helper()
		code, out, errs := says(t.Context(), append([]string{"delete", from, "--output", "json"}, line...)...)
		if code != want {
			t.Fatalf("%q: %d %s %s", line, code, out, errs)
		}
		_ = json.Unmarshal([]byte(out), &doc)
		return doc, errs
	}

	run(misused, "--yes")
	run(failed, "--yes", repo+":none*")
	run(misused, repo+":1") // nobody is there to be asked
	if _, errs := run(failed, "--yes", repo+":9"); !strings.Contains(errs, "no such image") {
		t.Error(errs)
	}
	if doc, _ := run(0, "--yes", repo+":latest"); !slices.Equal(doc.Images[0].Kept, []string{"1", "1.0"}) || has(t, s, repo, "latest") || !has(t, s, repo, "1") {
		t.Errorf("%+v", doc)
	}
	doc, _ := run(0, "--dry-run", repo+":1*")
	if len(doc.Images) != 1 || doc.Images[0].Attached != 1 || !slices.Equal(doc.Images[0].Tags, []string{"1", "1.0"}) || !has(t, s, repo, "1") {
		t.Errorf("%+v", doc)
	}
	run(0, "--yes", repo+":1*")
	for _, ref := range []string{"1", "1.0", one.Top.Digest.String(), sbom.Top.Digest.String()} {
		if has(t, s, repo, ref) {
			t.Errorf("%s is still there", ref)
		}
	}
	run(0, "--yes", repo+"@"+two.Top.Digest.String())
	if has(t, s, repo, "2.0") {
		t.Error("a tag of a deleted digest is still there")
	}
	index := origintest.Build(origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	part := index.Variants[0].Manifest
	for _, line := range [][]string{{repo + ":part"}, {repo + ":part", repo + ":top"}} { // a part may have a tag of its own
		pushed(t, s, repo, "top", index)
		pushed(t, s, repo, "part", &origintest.Image{Top: part, Manifests: []origintest.Item{part}})
		doc, _ := run(0, append(line, "--yes")...)
		if stays := len(line) == 1; doc.Images[0].Part != stays || has(t, s, repo, "part") ||
			has(t, s, repo, "top") != stays || has(t, s, repo, part.Digest.String()) != stays {
			t.Errorf("%v: %+v", line, doc)
		}
	}
	if _, errs := run(failed, "--yes", "apps.test/fixed:1"); !strings.Contains(errs, "cannot be deleted") || !has(t, s, "apps.test/fixed", "1") {
		t.Error(errs)
	}
}

// TestDeleteRecalled deletes a recalled image, and others of its repository.
func TestDeleteRecalled(t *testing.T) {
	s := running(t, origintest.Serve(t, origintest.New()).URL, "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n")
	const repo = "apps.test/app"
	bad := origintest.Build(origintest.Spec{})
	pushed(t, s, repo, "bad", bad)
	pushed(t, s, repo, "1", origintest.Build(origintest.Spec{Seed: 1}))
	if code, _, errs := says(t.Context(), "recall", repo+"@"+bad.Top.Digest.String(), "--because", "test", "--yes"); code != 0 {
		t.Fatal(errs)
	}
	for _, tag := range []string{"1", "bad"} {
		if code, out, errs := says(t.Context(), "delete", "--from", "http://"+s.Addr.String(), "--yes", repo+":"+tag); code != 0 {
			t.Errorf("%s: %d %s %s", tag, code, out, errs)
		}
	}
	if code, out, _ := says(t.Context(), "ls", repo); code != 0 || strings.Contains(out, repo+":") {
		t.Errorf("%d %s", code, out)
	}
}

// withRecalledTag starts a server at which clients of apps.test/app:prod get good, because bad is recalled.
func withRecalledTag(t *testing.T) (s *server.Server, good, bad string) {
	s = running(t, origintest.Serve(t, origintest.New()).URL, "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n")
	var digests []string
	for seed := range uint64(2) {
		img := origintest.Build(origintest.Spec{Seed: seed})
		pushed(t, s, "apps.test/app", "prod", img)
		digests = append(digests, img.Top.Digest.String())
	}
	if code, _, errs := says(t.Context(), "recall", "apps.test/app@"+digests[1], "--because", "test", "--yes"); code != 0 {
		t.Fatal(errs)
	}
	return s, digests[0], digests[1]
}

func TestDeleteOfARecalledTagTakesItsOwnImage(t *testing.T) {
	s, good, bad := withRecalledTag(t)
	code, out, errs := says(t.Context(), "delete", "--yes", "apps.test/app:prod")
	if code != 0 || !strings.Contains(out, bad) || has(t, s, "apps.test/app", "prod") || !has(t, s, "apps.test/app", good) {
		t.Errorf("want the tag deleted with %s, and the earlier image kept; got %d: %s%s", bad, code, out, errs)
	}
}

func TestDeleteFindsARecalledImageThatWasOverwritten(t *testing.T) {
	for _, all := range []bool{false, true} {
		s, _, bad := withRecalledTag(t)
		pushed(t, s, "apps.test/app", "prod", origintest.Build(origintest.Spec{Seed: 2}))
		name := "apps.test/app@" + bad
		target := map[bool]string{false: name, true: "apps.test/app:*"}[all]
		if code, out, errs := says(t.Context(), "delete", "--yes", target); code != 0 {
			t.Errorf("delete %s exits with %d: %s%s", target, code, out, errs)
		}
		if code, _, errs := says(t.Context(), "recall", "--undo", "--yes", name); code != 0 || has(t, s, "apps.test/app", bad) {
			t.Errorf("after delete %s and the end of the recall, want no image; the undo exits with %d: %s", target, code, errs)
		}
	}
}

func TestDeleteOfAStandInLeavesItsTag(t *testing.T) {
	s, good, _ := withRecalledTag(t)
	withoutDigests := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: s.Addr.String()})
		r.Out.Header.Del(content.ImportHeader) // so the command resolves the tag as a client does
	}})
	defer withoutDigests.Close()
	for _, from := range []string{"http://" + s.Addr.String(), withoutDigests.URL} {
		code, out, errs := says(t.Context(), "delete", "--from", from, "--yes", "apps.test/app@"+good)
		if code != failed || !strings.Contains(errs, "clients of apps.test/app:prod") || !has(t, s, "apps.test/app", "prod") {
			t.Errorf("want a refusal that names the tag, and the tag served; got %d: %s%s", code, out, errs)
		}
	}
}

// TestDeleteCopy says how to remove what was only pulled.
func TestDeleteCopy(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	s := running(t, origintest.Serve(t, o).URL, "")
	pull(t, s, "1", img)
	code, _, errs := says(t.Context(), "delete", "--from", "http://"+s.Addr.String(), "--yes", "app:1")
	if code != failed || !strings.Contains(errs, "tidepool purge to remove it") {
		t.Errorf("%d %s", code, errs)
	}
}

// TestDeletePinned says that a pinned image stays.
func TestDeletePinned(t *testing.T) {
	s := running(t, origintest.Serve(t, origintest.New()).URL, "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n")
	pushed(t, s, "apps.test/app", "1", origintest.Build(origintest.Spec{}))
	if code, _, errs := says(t.Context(), "pin", "apps.test/app:1"); code != 0 {
		t.Fatal(errs)
	}
	file := filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "listen: %s\nadmin: %s\n", s.Addr, s.AdminAddr), 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, errs := says(t.Context(), "delete", "--config", file, "--yes", "apps.test/app:1")
	if code != 0 || !strings.Contains(out, "served until tidepool unpin") || !has(t, s, "apps.test/app", "1") {
		t.Errorf("%d %s %s", code, out, errs)
	}
}

// TestDeleteNeedsAllTags checks that nothing is deleted if one tag cannot be read: it may stand for the same image.
func TestDeleteNeedsAllTags(t *testing.T) {
	o := origintest.New()
	const repo = "apps.test/app"
	img := o.PutImage(repo, "1", origintest.Spec{})
	o.Put(repo, "2", img)
	o.When(origintest.Where(func(r *origintest.Request) bool { return strings.HasSuffix(r.Path, "/manifests/2") })).Status(http.StatusForbidden)
	code, out, errs := says(t.Context(), "delete", "--from", origintest.Serve(t, o).URL, "--yes", repo+":1")
	if n := o.Count(origintest.Method(http.MethodDelete)); code != failed || n > 0 {
		t.Errorf("%d %s %s, %d requests to delete", code, out, errs, n)
	}
}

func TestDeleteOfOneTagTakesFewRequests(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newOperatedSite(t, 3)
	for n := range 12 {
		s.push(fmt.Sprint("apps.corp/app:", n), uint64(n/2)) // two tags for each image
	}
	for n := range 2 * len(s.Members) {
		m := s.nextMember()
		var requests atomic.Int32
		forward := &httputil.ReverseProxy{Transport: s.Transport("127.0.0.1", m), Rewrite: func(r *httputil.ProxyRequest) {
			requests.Add(1)
			r.SetURL(&url.URL{Scheme: "https", Host: deployed.Name})
			r.Out.SetBasicAuth(deployed.Developer, s.Secrets[deployed.Developer])
		}}
		counter := httptest.NewServer(forward)
		code, out, said := typed(t, "delete", "--from", counter.URL, "--yes", fmt.Sprint("apps.corp/app:", n))
		counter.Close()
		if keepsOther := strings.Contains(out, fmt.Sprint("keeps the tags ", n+1)); code != 0 || keepsOther != (n%2 == 0) || requests.Load() > 4 {
			t.Errorf("tag %d: exit code %d after %d requests:\n%s%s", n, code, requests.Load(), out, said)
		}
		if s.pull(m, fmt.Sprint("apps.corp/app:", n)) != "" || s.pull(m, fmt.Sprint("apps.corp/app:", n+1)) == "" {
			t.Errorf("want tag %d deleted, and the next one kept", n)
		}
	}
}
