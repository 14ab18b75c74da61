package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestRegistryThatRefusesMissingSignatures has a registry answer 403 for the referrers API and for tags that it does not have.
func TestRegistryThatRefusesMissingSignatures(t *testing.T) {
	refusing := func(o *origintest.Origin, but string) {
		o.When(origintest.Where(func(r *origintest.Request) bool {
			return r.Kind == origintest.Referrers || strings.Contains(r.Path, "/manifests/sha256-") && !strings.HasSuffix(r.Path, but) ||
				strings.HasSuffix(r.Path, "/mistyped")
		})).Status(403)
	}
	bubble(t, "pin", func(t *testing.T) {
		o := origintest.New()
		o.PutImage(repo, "1", origintest.Spec{})
		refusing(o, "none")
		ends, _ := inBubble(t, o).warms(admin.WarmOrder{Images: []string{"app:1"}, Pin: true})
		ended(t, ends, app+":1", "fetched", "")
	})
	bubble(t, "signed_by", func(t *testing.T) {
		o, key := origintest.New(), newSigner(t, "key.pub")
		image := o.PutImage(repo, "1", origintest.Spec{})
		key.tag(o, image.Top.Digest, image.Top.Digest)
		refusing(o, ".sig")
		inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + key.file + "}]}]}"}).pulls("1", image)
	})
	for _, hides := range []bool{false, true} {
		bubble(t, fmt.Sprint("denied_is_missing ", hides), func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{})
			refusing(o, "none")
			w := inBubble(t, o, plan{file: fmt.Sprintf("upstreams: {docker.io: {denied_is_missing: %t}}", hides)})
			w.pulls("1", image)
			w.get(manifestPath(content.AttachedTags(image.Top.Digest)[3])).is(t, 404)
			if hides {
				w.get(manifestPath("mistyped")).is(t, 404)
			}
			o.Forget()
			w.pulls("1", image)
			if n := o.Count(); n > 0 {
				t.Errorf("%d requests: permissions were taken away", n)
			}
			w.get(manifestPath("mistyped")).is(t, map[bool]int{false: 403, true: 404}[hides])
		})
	}
}

// TestKeptImageOutlivesItsRepository deletes a repository at its registry.
func TestKeptImageOutlivesItsRepository(t *testing.T) {
	testenv.Slow(t)
	const keep, login = "tags: [{match: 'docker.io/**/*:v*', fresh: 5m, on_delete: keep}]\n", "upstreams: {docker.io: {cleartext_login: true, credentials: [{username: a, password_file: FILE}]}}"
	for name, x := range map[string]struct {
		file    string
		pin     bool
		results map[int]int // by the registry's status
	}{
		"nothing":        {"", false, map[int]int{401: 403, 404: 404}},
		"pin":            {"", true, map[int]int{401: 200, 403: 200, 404: 200}},
		"rule":           {keep, false, map[int]int{401: 200, 403: 200, 404: 200}},
		"pin with login": {login, true, map[int]int{403: 403, 404: 200}},
		"rule and login": {keep + login, false, map[int]int{403: 403, 404: 200}},
	} {
		for status, want := range x.results {
			bubble(t, fmt.Sprint(name, " ", status), func(t *testing.T) {
				o, password := origintest.New(), filepath.Join(t.TempDir(), "password")
				if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
					t.Fatal(err)
				}
				image := o.PutImage(repo, "v1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
				w := inBubble(t, o, plan{file: strings.Replace(x.file, "FILE", password, 1)})
				w.pulls("v1", image)
				if x.pin {
					w.warms(admin.WarmOrder{Images: []string{"app:v1"}, Pin: true})
				}
				o.When(origintest.Repo(repo)).Status(status)
				time.Sleep(2 * time.Hour)
				w.get(manifestPath("another"))
				a := w.get(manifestPath("v1"))
				a.is(t, want)
				if want == 200 {
					w.pulls("v1", image)
					if a.header.Get("Warning") == "" {
						t.Error("nothing says that the registry does not have it")
					}
				}
			})
		}
	}
}

// TestWrongContentEncoding has a registry label what it sends. If it really encodes something, that costs only this request.
func TestWrongContentEncoding(t *testing.T) {
	for _, label := range []string{"x-gzip", "gzip", "aws-chunked", "UTF-8"} {
		bubble(t, label, func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{})
			o.When().Header("Content-Encoding", label)
			w := inBubble(t, o)
			w.pulls("1", image)
			for seed := range uint64(2) {
				large := o.PutBlob(repo, origintest.Synthetic(seed, 1<<20))
				w.head(blobPath(large.Digest())).is(t, 200)
				if err := w.fetch(t.Context(), o.PutBlob(repo, origintest.Synthetic(10+seed, 1<<20)), 500<<10, 1000); err != nil {
					t.Error(err)
				}
			}
		})
	}
	bubble(t, "encoded", func(t *testing.T) {
		o := origintest.New()
		image, other := o.PutImage(repo, "1", origintest.Spec{}), o.PutImage("library/other", "1", origintest.Spec{Seed: 1})
		o.When(origintest.Repo("library/other")).Gzip()
		w := inBubble(t, o)
		for range 5 {
			w.get("/v2/library/other/manifests/1").is(t, 502)
			if a := w.get("/v2/library/other/blobs/" + other.Blobs[0].Digest.String()); a.status == 200 && a.err == nil {
				t.Error("encoded bytes were served")
			}
		}
		w.pulls("1", image)
	})
}

// TestFirstRequestOfPushByDigest asks for a digest while the registry is down or limits requests.
func TestFirstRequestOfPushByDigest(t *testing.T) {
	for _, status := range []int{429, 503} {
		bubble(t, fmt.Sprint(status), func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o, plan{file: "access: {open: true}\nhold: 0s\nupstreams: {docker.io: {push: true}}\n"})
			w.pulls("1", o.PutImage(repo, "1", origintest.Spec{}))
			o.When().Status(status)
			for _, x := range []struct {
				method, repo, client string
				goesOn               bool
			}{
				{"HEAD", "corp/new", "oras/1.3.0", true}, {"HEAD", repo, "Helm/3.18", true}, {"HEAD", "corp/new", "a program", true},
				{"HEAD", repo, "a program", false}, {"HEAD", "corp/new", "containerd/2.1", false}, {"GET", "corp/new", "oras/1.3.0", false},
			} {
				a := w.send(x.method, "/v2/docker.io/"+x.repo+"/manifests/"+content.Sum(nil).String(), nil, "User-Agent", x.client)
				if (a.status == 404) != x.goesOn {
					t.Errorf("%+v: %d", x, a.status)
				}
			}
		})
	}
}
