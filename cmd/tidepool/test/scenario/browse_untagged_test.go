package scenario

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestUntaggedImagesAreListed checks that every member finds the images that only a digest names, but not their platforms and signatures.
func TestUntaggedImagesAreListed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, n := range []int{1, 3} {
		o := origintest.New()
		members := membersOf(t, o, n, "in_use: {complete: never}\n")
		const name = "docker.io/" + repo
		order := func(path, format string, args ...any) {
			members[n-1].order("POST", "/api/v1/"+path, fmt.Sprintf(format, args...)).is(t, http.StatusOK)
		}
		store := func(seed uint64, tag string, pin bool) string {
			img := o.PutImage(repo, "1", origintest.Spec{Seed: seed, Platforms: []string{"linux/amd64"}})
			o.PutArtifact(repo, img.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte{byte(seed)}))
			image := name + "@" + img.Top.Digest.String()
			if tag != "" {
				order("refresh", `{"image":%q}`, name+":"+tag)
			}
			order("warm", `{"images":[%q],"platforms":["linux/amd64"],"referrers":"always","pin":%t}`, image, pin)
			return image
		}
		pinned, earlier, current := store(1, "", true), store(2, "1", false), store(3, "1", false)
		check := func(q url.Values, want ...string) {
			t.Helper()
			slices.Sort(want)
			for _, w := range members {
				requests := o.Count()
				if got := listed(t, w, "tags", q); !slices.Equal(got, want) || o.Count() != requests {
					t.Errorf("with %d members, tags?%s\n got %q\nwant %q, and no upstream request", n, q.Encode(), got, want)
				}
			}
		}
		all := func(key, value string) url.Values { return url.Values{"untagged": {"true"}, key: {value}} }
		check(nil, name+":1")
		check(all("repository", name), name+":1", pinned, earlier)
		check(all("filter", "pinned"), pinned)
		check(all("search", "app:1"), name+":1", earlier)
		check(all("search", earlier), earlier)
		check(all("filter", "held"))

		order("tag", `{"image":%q,"tag":"1"}`, earlier)
		check(all("filter", "held"), name+":1")
		check(all("filter", "pinned"), pinned)
		order("tag", `{"image":%q}`, name+":1")
		check(all("search", current), name+":1") // before any client has asked for it
		members[0].setOffline(true)
		members[0].get(manifestPath("1")).has(t, "Docker-Content-Digest", current[len(name)+1:])

		awaitCopies(t, "sizes by retention that add up to the repository's", func() bool {
			doc := docOf[struct {
				listPage
				Sizes map[string]int64
			}](t, members[0], "/api/v1/repositories?repository="+name)
			return doc.Sizes["pinned"] > 0 && doc.Sizes["cached"] > 0 && doc.Sizes["pinned"]+doc.Sizes["cached"] == doc.Repositories[0].Size
		})
	}
}

// TestReadersSeeNoEarlierVersions checks that the lists do not reveal the history of tags, which needs the admin permission.
func TestReadersSeeNoEarlierVersions(t *testing.T) {
	t.Parallel()
	bubble(t, "ann", func(t *testing.T) {
		w := newRuled(t)
		img := w.registry.PutImage("team/app", "old", origintest.Spec{Seed: 7})
		w.get("/v2/team/app/manifests/"+img.Top.Digest.String(), as("bob")...).is(t, http.StatusOK)
		for who, want := range map[string]int{"bob": 1, "ann": 0} {
			if got := listed(t, w.pool, "tags", url.Values{"untagged": {"true"}}, as(who)...); len(got) != want {
				t.Errorf("%s sees %q, want %d", who, got, want)
			}
		}
	})
}
