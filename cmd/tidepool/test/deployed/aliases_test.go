package deployed

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// During a rolling change of the configuration, a name may lead to a denied repository at the owner, and not at the member that authorizes.
func TestOwnerUsesOnlyTheAuthorizedRepository(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		owner := w.Members[0].Hook.Host.Cluster.Claims.Order(refOf(app))[0]
		i := slices.IndexFunc(w.Members, func(m *Instance) bool { return m.Settings.In("cluster")["name"] == owner })
		w.Members[i].Settings["aliases"] = []Settings{{"from": app, "to": payroll}}
		w.Reload(w.Members[i])

		c := &client{world: w, who: Developer, name: byPrefix(Hosted, "team/app"), member: i + 1}
		c.putManifest(imageOf(payroll), "stolen", "")
		if got := c.transcript[0]; !strings.Contains(got, ": 429 ") || !strings.Contains(got, "aliases") {
			t.Errorf("a push got %s, want 429 with the reason", got)
		}
		c.member = i + 1
		res := c.send(http.MethodGet, "/manifests/1", "", nil)
		if got, want := res.Header.Get("Docker-Content-Digest"), imageOf(app).Top.Digest.String(); got != want {
			t.Errorf("a pull got %s, want %s", c.transcript[1], want)
		}
		if stored := w.listStored(); !slices.Equal(stored, w.stored) {
			t.Errorf("stored: %s, want it unchanged: %s", stored, w.stored)
		}
	})
}

func refOf(name string) content.Ref {
	registry, repo, _ := strings.Cut(name, "/")
	return content.Ref{Registry: registry, Repo: repo}
}

func TestHostedRegistryStandsInForOthers(t *testing.T) {
	testenv.Slow(t)
	for _, members := range []int{1, 3} {
		t.Run(fmt.Sprint("members=", members), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, members)
				repo := refOf(strings.ReplaceAll(nested, "WHO", Developer)).Repo
				for i, name := range standInSpellings(repo) {
					checkStandIn(w, name, repo, fmt.Sprint("new", i))
				}
				for _, name := range standInSpellings(refOf(payroll).Repo) {
					c := &client{world: w, who: Developer, repo: payroll, name: name}
					if status := c.pull(); status != http.StatusForbidden {
						t.Errorf("%+v: got %d, want 403 by the rule for %s", name, status, payroll)
					}
				}
				c := &client{world: w, who: Developer, name: spelling{host: Name, base: "/v2/team/app", query: "ns=" + Hub}}
				res := c.send(http.MethodGet, "/manifests/1", "", nil)
				if res.Header.Get("Docker-Content-Digest") != imageOf(namesake).Top.Digest.String() {
					t.Errorf("got %s, want an upstream to keep its name", c.transcript)
				}
			})
		})
	}
}

// checkStandIn pushes, pulls, lists and deletes a tag of a repository of Hosted under another name, at every member.
func checkStandIn(w *world, name spelling, repo, tag string) {
	img := imageOf(tag)
	c := &client{world: w, who: Developer, name: name}
	want := func(res *http.Response, status int, text string) {
		w.T.Helper()
		if got := c.transcript[len(c.transcript)-1]; res.StatusCode != status || !strings.Contains(got, text) {
			w.T.Errorf("%+v: got %s, want %d with %q", name, got, status, text)
		}
	}
	c.push(img, tag)
	if stored := w.listStored(); !slices.Contains(stored, Hosted+"/"+repo+":"+tag+"@"+img.Top.Digest.String()[:19]) {
		w.T.Errorf("%+v: stored %s after %s, want %s/%s:%s", name, stored, c.transcript, Hosted, repo, tag)
	}
	for range w.Members {
		want(c.send(http.MethodGet, "/manifests/"+tag, "", nil), http.StatusOK, img.Top.Digest.String())
	}
	want(c.send(http.MethodGet, "/blobs/"+layerOf(tag).Digest.String(), "", nil), http.StatusOK, "")
	want(c.send(http.MethodGet, "/tags/list", "", nil), http.StatusOK, tag)
	want(c.sendTo(http.MethodGet, "/v2/_catalog", "", nil), http.StatusOK, repo)
	c.who = Guest
	want(c.send(http.MethodDelete, "/manifests/"+tag, "", nil), http.StatusForbidden, Hosted+"/"+repo)
	c.who = Developer
	want(c.send(http.MethodDelete, "/manifests/"+tag, "", nil), http.StatusAccepted, "")
	for range w.Members {
		want(c.send(http.MethodGet, "/manifests/"+tag, "", nil), http.StatusNotFound, "")
	}
}
