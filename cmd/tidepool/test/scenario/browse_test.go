package scenario

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// listPage has the fields of both /api/v1/repositories and /api/v1/tags.
type listPage struct {
	Total        *int
	More         bool
	Silent       []string
	Repositories []struct {
		Repository string
		Tags       int
		Size       int64 `json:"size_bytes"`
	}
	Tags []struct {
		images.StoredImage
		State string
	}
}

// imageDetails has the fields of /api/v1/image that the tests check.
type imageDetails struct {
	Digest    string
	Pins      []string
	Serving   struct{ State, Digest, Reason string }
	Attached  []struct{ Kind, Digest string }
	History   []images.HistoryVersion
	Pullers   []struct{ Client, User string }
	Platforms []struct {
		Platform string
		Missing  bool
		Layers   []struct {
			Stored    bool
			CreatedBy string `json:"created_by"`
		}
	}
}

// listed returns the rows of all pages of a list: names of tags, or of repositories with their numbers of tags.
func listed(t *testing.T, w *pool, kind string, q url.Values, headers ...string) (names []string) {
	t.Helper()
	const limit = 4
	for offset := 0; ; offset += limit {
		page := docOf[listPage](t, w, fmt.Sprintf("/api/v1/%s?%s&limit=%d&offset=%d", kind, q.Encode(), limit, offset), headers...)
		for _, r := range page.Repositories {
			names = append(names, fmt.Sprintf("%s (%d)", r.Repository, r.Tags))
		}
		for _, tag := range page.Tags {
			names = append(names, tag.Image)
		}
		if !page.More {
			if page.Total != nil && *page.Total != len(names) || len(page.Silent) > 0 {
				t.Errorf("%s?%s has %d rows, but its last page is %+v", kind, q.Encode(), len(names), page)
			}
			return names
		}
	}
}

type modelTag struct {
	repo, tag, digest string
	pinned            bool
	pulled            int // larger: later
}

// fillForLists pulls tags in a random order, each through a random member, and pins some.
func fillForLists(t *testing.T, o *origintest.Origin, members []*pool, random *rand.Rand, pause time.Duration) (all []modelTag) {
	for n, k := range random.Perm(14) {
		name, tag := []string{"a/app", "a/app-x", "a/app/x", "b/db"}[k%7%4], []string{"v1", "V2", "Latest-RC"}[k%3]+fmt.Sprint(k/3)
		img := o.PutImage(name, tag, origintest.Spec{Seed: uint64(k), Layers: []origintest.Layer{{Size: 100, Form: origintest.Raw}}})
		w := members[random.IntN(len(members))]
		w.get("/v2/"+name+"/manifests/"+tag).is(t, http.StatusOK)
		if k%4 == 0 {
			w.order("POST", "/api/v1/warm", `{"images":["`+name+":"+tag+`"],"pin":true,"referrers":"never"}`).is(t, http.StatusOK)
		}
		all = append(all, modelTag{"docker.io/" + name, tag, img.Top.Digest.String(), k%4 == 0, n})
		time.Sleep(pause)
	}
	return all
}

// checkLists compares both lists with a model, for random searches, filters and orders.
func checkLists(t *testing.T, w *pool, all []modelTag, random *rand.Rand, rounds int, orders ...string) {
	t.Helper()
	for range rounds {
		pick := func(of ...string) string { return of[random.IntN(len(of))] }
		digest := all[random.IntN(len(all))].digest
		q := url.Values{"filter": {pick("", "", "pinned", "cached")}, "sort": {pick(orders...)},
			"search": {pick("", "", "APP", "latest-rc", "app:v2", "none", digest, strings.ToUpper(digest[7:15]), digest[:11])}}
		search := strings.ToLower(q.Get("search"))
		tags := slices.DeleteFunc(slices.Clone(all), func(x modelTag) bool {
			matches := strings.Contains(strings.ToLower(x.repo+":"+x.tag), search) || strings.HasPrefix(x.digest[7:], strings.TrimPrefix(search, "sha256:"))
			return !matches || q.Get("filter") == "pinned" && !x.pinned
		})
		slices.SortFunc(tags, func(a, b modelTag) int {
			byName := cmp.Or(cmp.Compare(a.repo, b.repo), cmp.Compare(a.tag, b.tag))
			return map[string]int{"name": byName, "-name": -byName, "last_pull": b.pulled - a.pulled}[q.Get("sort")]
		})
		want, counts := map[string][]string{}, map[string]int{}
		for _, x := range tags {
			want["tags"] = append(want["tags"], x.repo+":"+x.tag)
			counts[x.repo]++
		}
		for _, x := range tags {
			if row := fmt.Sprintf("%s (%d)", x.repo, counts[x.repo]); !slices.Contains(want["repositories"], row) {
				want["repositories"] = append(want["repositories"], row)
			}
		}
		for _, kind := range []string{"tags", "repositories"} {
			if got := listed(t, w, kind, q); !slices.Equal(got, want[kind]) {
				t.Errorf("%s?%s\n got %q\nwant %q", kind, q.Encode(), got, want[kind])
			}
		}
	}
}

func TestListsMatchAModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "one server", func(t *testing.T) {
		o, random := origintest.New(), rand.New(rand.NewPCG(1, 2))
		w := inBubble(t, o)
		checkLists(t, w, fillForLists(t, o, []*pool{w}, random, 2*time.Minute), random, 25, "name", "-name", "last_pull")
	})
}

// TestRepositoriesBySize checks that sizes cover whatever is on the disks, and count a layer once however many tags have it.
func TestRepositoriesBySize(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, n := range []int{1, 3} {
		o := origintest.New()
		members := membersOf(t, o, n, "in_use: {complete: never}\n")
		const unit = 100_000
		pull := func(name, tag string, seed uint64, units int64) {
			img := o.PutImage(name, cmp.Or(tag, "unused"), origintest.Spec{Seed: seed, Layers: []origintest.Layer{{Size: units * unit, Form: origintest.Raw}}})
			members[0].get("/v2/"+name+"/manifests/"+cmp.Or(tag, img.Top.Digest.String())).is(t, http.StatusOK)
			members[0].get("/v2/"+name+"/blobs/"+img.Variants[0].Layers[0].Digest.String()).is(t, http.StatusOK)
		}
		pull("a/shared", "1", 1, 2)
		pull("a/shared", "2", 1, 2)
		pull("b/by-digest", "", 2, 20)
		pull("c/two", "1", 3, 4)
		pull("c/two", "2", 4, 4)
		want := []string{"docker.io/b/by-digest (0)", "docker.io/c/two (2)", "docker.io/a/shared (2)"}
		for _, w := range members {
			awaitCopies(t, "sizes that add up to what the disks hold", func() bool {
				var listed, held int64
				for _, r := range docOf[listPage](t, w, "/api/v1/repositories?sort=size").Repositories {
					listed += r.Size
				}
				for _, m := range members {
					held += m.store.Stats().DiskBytes
				}
				return listed >= 30*unit && listed <= held && held-listed < unit
			})
			if got := listed(t, w, "repositories", url.Values{"sort": {"size"}}); !slices.Equal(got, want) {
				t.Errorf("with %d members, the largest repositories are %q, want %q", n, got, want)
			}
		}
	}
}

// TestBrowsingInCluster checks that every member shows the same lists, details and traffic, wherever their parts are.
func TestBrowsingInCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o, random := origintest.New(), rand.New(rand.NewPCG(3, 4))
	members := membersOf(t, o, 3, "in_use: {complete: never}\n")
	all := fillForLists(t, o, members, random, 0)
	img := o.PutImage(repo, "whole", origintest.Spec{Seed: 99, Platforms: []string{"linux/amd64"}, Layers: make([]origintest.Layer, 6)})
	for _, w := range members {
		checkLists(t, w, all, random, 4, "name", "-name")
		if got := listed(t, w, "tags", url.Values{"sort": {"last_pull"}}); len(got) != len(all) {
			t.Errorf("by last pull, %s lists %q, want %d tags", w.cluster.Name, got, len(all))
		}
	}
	members[0].get(manifestPath("whole")).is(t, http.StatusOK)
	members[1].get(digestPath(img.Manifests[0].Digest)).is(t, http.StatusOK)
	for _, b := range img.Blobs {
		members[2].get(blobPath(b.Digest)).is(t, http.StatusOK)
	}
	pulls, requests := o.Count(), len(all)+2+len(img.Blobs)
	for tick, end := time.Tick(10*time.Millisecond), time.Now().Add(time.Minute); time.Now().Before(end); <-tick {
		if trafficOf(t, members[0], "hour").Requests >= requests { // they are recorded after the response
			break
		}
	}
	for _, w := range members {
		doc := docOf[imageDetails](t, w, "/api/v1/image?image=app:whole")
		if len(doc.Platforms) != 1 || len(doc.Platforms[0].Layers) != 6 || len(doc.Pullers) != 1 || len(doc.History) != 1 {
			t.Fatalf("%s shows %+v, want one platform with six layers, one client and one version", w.cluster.Name, doc)
		}
		for _, l := range doc.Platforms[0].Layers {
			if !l.Stored || l.CreatedBy == "" {
				t.Errorf("%s shows the layer %+v, want it stored and with its command", w.cluster.Name, l)
			}
		}
		if tags := docOf[listPage](t, w, "/api/v1/tags?search=whole").Tags; len(tags) != 1 || !tags[0].Whole || tags[0].Pulled.IsZero() {
			t.Errorf("%s lists %+v, want one complete tag with its last pull", w.cluster.Name, tags)
		}
		if got := trafficOf(t, w, "hour").Requests; got != requests {
			t.Errorf("%s counts %d requests, want %d", w.cluster.Name, got, requests)
		}
	}
	if o.Count() != pulls {
		t.Errorf("viewing has sent requests upstream: %v", o.Requests()[pulls:])
	}
}

// TestViewingIsNotUsing checks that the views show what is stored long after its TTL, send no request upstream, and count no hit.
func TestViewingIsNotUsing(t *testing.T) {
	t.Parallel()
	bubble(t, "a day later", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		o.PutArtifact(repo, img.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("the packages")))
		w := inBubble(t, o, plan{file: "in_use: {complete: never}\n"})
		w.order("POST", "/api/v1/warm", `{"images":["app:1"],"platforms":["linux/amd64"],"referrers":"always"}`).is(t, http.StatusOK)
		time.Sleep(24 * time.Hour)
		requests, hits := o.Count(), docOf[health.Status](t, w, "/api/v1/status").Hits
		for _, name := range []string{"app:1", "app@" + img.Top.Digest.String()} {
			doc := docOf[imageDetails](t, w, "/api/v1/image?image="+name)
			if len(doc.Platforms) != 2 || doc.Platforms[0].Missing || !doc.Platforms[1].Missing || len(doc.Attached) != 1 || doc.Attached[0].Kind != "SBOM" {
				t.Fatalf("%s is %+v, want the first of two platforms, and an SBOM", name, doc)
			}
			if a := w.admin("/api/v1/attachment?image=app@" + doc.Attached[0].Digest); !strings.Contains(string(a.body), "the packages") {
				t.Errorf("the SBOM is %s", a)
			}
		}
		if tags := docOf[listPage](t, w, "/api/v1/tags?search="+img.Variants[0].Layers[0].Digest.String()).Tags; len(tags) != 1 ||
			tags[0].Whole || !slices.Equal(tags[0].Platforms, []string{"linux/amd64"}) {
			t.Errorf("a search for a layer finds %+v, want the tag with its one stored platform", tags)
		}
		w.admin("/api/v1/image?image=app:other").is(t, http.StatusNotFound)
		if now := docOf[health.Status](t, w, "/api/v1/status").Hits; o.Count() != requests || now != hits {
			t.Errorf("viewing has sent %v upstream, and changed the hits from %+v to %+v", o.Requests()[requests:], hits, now)
		}
	})
}

// TestMalformedImagesAreShown checks that an image that is invalid, or built to be expensive to read, neither fails a list nor hides from the
// operator who wants to recall it.
func TestMalformedImagesAreShown(t *testing.T) {
	t.Parallel()
	bubble(t, "two images", func(t *testing.T) {
		o := origintest.New()
		large := o.PutImage(repo, "large", origintest.Spec{Pad: 1 << 20}).Top
		entry := fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d}`, large.MediaType, large.Digest, large.Size)
		indexes := map[string]string{"invalid": `{"mediaType":"a/b","digest":"md5:00","size":1}`}
		if testenv.Long {
			indexes["repeated"] = entry + strings.Repeat(","+entry, 999)
		}
		w := inBubble(t, o)
		w.get(manifestPath("large")).is(t, http.StatusOK)
		for tag, entries := range indexes {
			o.PutManifest(repo, tag, origintest.OCIIndex, origintest.Bytes([]byte(`{"schemaVersion":2,"manifests":[`+entries+`]}`)))
			w.get(manifestPath(tag)).is(t, http.StatusOK)
			if doc := docOf[struct{ Digest, Unreadable string }](t, w, "/api/v1/image?image=app:"+tag); doc.Digest == "" ||
				tag == "invalid" && doc.Unreadable == "" {
				t.Errorf("%s is shown as %+v, want its digest and, if it is invalid, why it cannot be read", tag, doc)
			}
		}
		if got := listed(t, w, "tags", nil); len(got) != 1+len(indexes) {
			t.Errorf("the tags are %q, want %d", got, 1+len(indexes))
		}
	})
}

// TestDeleteNeedsItsPermission checks that the admin API deletes a pushed tag only for those who could do so through the registry API.
func TestDeleteNeedsItsPermission(t *testing.T) {
	t.Parallel()
	bubble(t, "bob and ann", func(t *testing.T) {
		w := newRuled(t, func(p *plan) {
			p.file = strings.Replace(p.file, "  rules:\n", "  rules:\n    - {who: 'user:ann', may: [pull, push, delete, admin]}\n", 1) +
				"  apps.test: {type: hosted}\n"
		})
		const tag = "/v2/apps.test/app/manifests/1"
		for _, b := range w.img.Blobs {
			w.send("POST", "/v2/apps.test/app/blobs/uploads/?digest="+b.Digest.String(), b.Content.Bytes(), as("ann")...).is(t, http.StatusCreated)
		}
		w.send("PUT", tag, w.img.Top.Content.Bytes(), append(as("ann"), "Content-Type", w.img.Top.MediaType)...).is(t, http.StatusCreated)
		for _, step := range []struct {
			who          string
			status, then int
		}{{"guest", 403, 200}, {"bob", 400, 200}, {"ann", 200, 404}} { // bob has only the admin permission
			w.sendTo("http://"+w.AdminAddr.String(), "POST", "/api/v1/delete", []byte(`{"image":"apps.test/app:1"}`),
				append(as(step.who), "Content-Type", "application/json")...).is(t, step.status)
			w.get(tag, as("ann")...).is(t, step.then)
		}
	})
}

func TestDeleteWorksUnderANameThatMapsToAnUpstream(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	orFatal(t, errors.Join(err, os.WriteFile(users, append([]byte("ann:"), hash...), 0o600)))
	login := []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("ann:secret"))}
	for _, upstream := range []string{"{}", "{type: hosted}", "{access: caller}"} {
		bubble(t, upstream, func(t *testing.T) {
			w := inBubble(t, origintest.New(), plan{file: fmt.Sprintf(`
upstreams: {apps.test: {type: hosted}, other.test: %s}
hosts: {mirror.corp: other.test}
access: {htpasswd: %q, rules: [{who: "user:ann", may: [pull, delete, admin]}, {who: anyone, may: [pull, push]}]}
`, upstream, users)})
			w.image("apps.test/app", "1", "layer")
			w.sendTo("http://"+w.AdminAddr.String(), http.MethodPost, "/api/v1/delete", []byte(`{"image":"apps.test/app:1"}`),
				append(login, "Content-Type", "application/json", "Host", "mirror.corp")...).is(t, http.StatusOK)
			w.get(at("apps.test/app", "1")).is(t, http.StatusNotFound)
		})
	}
}

// TestReadersBrowseOnlyWhatTheyMayPull checks the views of a user without the admin permission.
func TestReadersBrowseOnlyWhatTheyMayPull(t *testing.T) {
	t.Parallel()
	bubble(t, "ann", func(t *testing.T) {
		w := newRuled(t)
		secret := w.registry.PutImage("team/deep/app", "latest", origintest.Spec{Seed: 7})
		// A public image that claims the configuration of the private one.
		w.registry.PutManifest("library/app", "latest", origintest.OCIManifest, origintest.Bytes(append(secret.Top.Content.Bytes(), ' ')))
		for _, path := range []string{"team/app/manifests/latest", "library/app/manifests/latest", "team/deep/app/manifests/latest",
			"team/deep/app/blobs/" + secret.Variants[0].Config.Digest.String(), "team/deep/app/blobs/" + secret.Variants[0].Layers[0].Digest.String()} {
			w.get("/v2/"+path, as("bob")...).is(t, http.StatusOK)
		}
		for who, want := range map[string]int{"bob": 3, "ann": 2, "eve": 0} {
			for _, kind := range []string{"tags", "repositories"} {
				if got := listed(t, w.pool, kind, nil, as(who)...); len(got) != want {
					t.Errorf("%s sees the %s %q, want %d", who, kind, got, want)
				}
			}
			if got := listed(t, w.pool, "repositories", url.Values{"sort": {"size"}}, as(who)...); len(got) != want {
				t.Errorf("%s sees the largest repositories %q, want %d", who, got, want)
			}
			if body := string(w.admin("/api/v1/repositories?sort=size", as(who)...).body); who == "ann" && strings.Contains(body, "shared_bytes") {
				t.Errorf("%s learns what other repositories have: %s", who, body)
			}
		}
		for _, route := range []string{"image", "attachment"} {
			for _, name := range []string{"team/deep/app", "team/deep/app@" + secret.Top.Digest.String(), "team/app@" + secret.Top.Digest.String()} {
				w.admin("/api/v1/"+route+"?image="+name, as("ann")...).is(t, http.StatusNotFound)
			}
			a := w.admin("/api/v1/"+route+"?image=library/app", as("ann")...)
			a.is(t, http.StatusOK)
			if body := string(a.body); strings.Contains(body, "origintest layer") || route == "attachment" && strings.Contains(body, `"stored":true`) {
				t.Errorf("another repository's content is shown: %s", a.body)
			}
		}
		if doc := docOf[imageDetails](t, w.pool, "/api/v1/image?image=team/app", as("ann")...); len(doc.Pullers)+len(doc.History) > 0 {
			t.Errorf("ann sees clients or the history: %+v", doc)
		}
		if doc := docOf[imageDetails](t, w.pool, "/api/v1/image?image=team/app", as("bob")...); len(doc.Pullers) != 1 || doc.Pullers[0].User != "bob" {
			t.Errorf("the operator sees the clients %+v, want bob", doc.Pullers)
		}
		for _, path := range []string{"/api/v1/traffic", "/api/v1/slow", "/api/v1/recent", "/api/v1/setup/clients"} {
			w.admin(path, as("ann")...).is(t, http.StatusForbidden)
		}
	})
}
