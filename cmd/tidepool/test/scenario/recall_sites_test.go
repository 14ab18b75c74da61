package scenario

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// twoPolls is enough for a site to learn of a change.
const twoPolls = 2 * time.Minute

func TestRecallsReachConnectedSites(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		central := inBubble(t, o, plan{file: neverFresh})
		s := siteOf(t, central, 0, func(p *plan) { p.registries["direct.test"] = "http://hub.test" })
		edge := siteOf(t, s.pool, 1)
		good := o.PutImage(repo, "1", origintest.Spec{})
		edge.pulls("1", good)
		bad := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		edge.pulls("1", bad)
		digest := bad.Top.Digest.String()
		s.close()
		s.open() // and it sends the central cache no pull from now on

		central.recall("app", digest, "")
		time.Sleep(2 * twoPolls)
		for _, w := range []site{s, edge} {
			w.isRecalled(t, digestPath(bad.Top.Digest), blobPath(bad.Blobs[0].Digest))
		}
		s.get("/v2/direct.test/"+repo+"/manifests/"+digest).is(t, http.StatusOK)
		if doc := docOf[recalls.Document](t, s.pool, "/api/v1/recalls"); len(doc.Upstreams["docker.io"]) != 1 || len(doc.Unknown) > 0 {
			t.Errorf("the site should list the recall of its upstream: %+v", doc)
		}
		s.order(http.MethodPost, "/api/v1/recall", `{"undo":true,"images":["app@`+digest+`"]}`)

		central.close()
		s.close()
		s.open()
		time.Sleep(twoPolls)
		s.isRecalled(t, digestPath(bad.Top.Digest))
		s.pulls("1", good)

		disk := central.plan.dir
		central.plan.dir = t.TempDir() // its list is empty
		central.open()
		time.Sleep(twoPolls)
		s.isRecalled(t, digestPath(bad.Top.Digest))
		s.pulls("1", good)

		central.close()
		central.plan.dir = disk
		central.open()
		edge.recall("app", digest, "")
		central.recall("app", digest, `,"undo":true`)
		time.Sleep(2 * twoPolls)
		s.pulls("1", bad)
		edge.isRecalled(t, digestPath(bad.Top.Digest)) // by its own recall
	})
}

func TestUpgradedSiteAsksForRecallsWithoutAPull(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		central := inBubble(t, o)
		s := siteOf(t, central, 0)
		s.pulls(img.Top.Digest.String(), img)
		s.close()
		central.close()
		s.plan.registries = map[string]string{"other.test": "http://hub.test"} // so that nothing leaves these hints again
		s.open()
		s.store.LeaveHint("tidepools of docker.io", "")
		s.store.LeaveHint("tidepools discovered", "") // as earlier versions have left the data directory
		s.close()
		s.plan.registries = map[string]string{"docker.io": central.url}
		s.open()
		time.Sleep(twoPolls)
		if doc := docOf[recalls.Document](t, s.pool, "/api/v1/recalls"); len(doc.Unknown) != 1 {
			t.Errorf("while the central cache is down, the site reports %+v, want it to say that it does not know", doc)
		}
		central.open()
		central.recall("app", img.Top.Digest.String(), "")
		time.Sleep(5 * twoPolls)
		s.isRecalled(t, digestPath(img.Top.Digest))
		if doc := docOf[recalls.Document](t, s.pool, "/api/v1/recalls"); len(doc.Unknown) > 0 {
			t.Errorf("the site still reports %q as unknown", doc.Unknown)
		}
	})
}

func TestSiteLearnsOnlyOfRepositoriesThatItMayPull(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		central := inBubble(t, o, plan{file: "access: {htpasswd: " + usersFile(t) +
			", rules: [{who: 'user:ann', may: pull, on: docker.io/library/**}, {who: anyone, may: admin}]}"})
		_, password, _ := (&http.Request{Header: http.Header{"Authorization": as("ann")[1:]}}).BasicAuth()
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
		s := siteOf(t, central, 0, withFile("upstreams: {docker.io: {credentials: [{username: ann, password_file: "+file+"}]}}"))
		s.pulls("1", img)
		central.recall("app", img.Top.Digest.String(), "")
		central.recall("secret/app", content.Sum(nil).String(), "")
		time.Sleep(twoPolls)
		if got := docOf[recalls.Document](t, s.pool, "/api/v1/recalls").Upstreams["docker.io"]; len(got) != 1 || got[0].Digest != img.Top.Digest.String() {
			t.Errorf("the site knows %+v, want only the recall in library/app", got)
		}
		central.get("/v2/_tidepool/recalls").is(t, http.StatusUnauthorized)

		shared := content.Sum([]byte("in two repositories")).String()
		central.command("recall", `{"because":"GHSA-1","images":["app@%s","secret/app@%[1]s"]}`, shared)
		central.recall("secret/other", shared, "")
		time.Sleep(twoPolls)
		inApp := content.Ref{Registry: "docker.io", Repo: repo, Digest: content.Sum([]byte("in two repositories"))}
		if s.store.Recalled(inApp) == nil {
			t.Error("the site does not block a digest that was recalled under several names")
		}
		if known := fmt.Sprint(s.store.UpstreamRecallList().All()); strings.Contains(known, "secret") {
			t.Errorf("the site has learned a name that it may not pull: %s", known)
		}
		central.recall("secret/app", shared, `,"undo":true`)
		time.Sleep(twoPolls)
		if err := s.store.Recalled(inApp); err != nil {
			t.Errorf("%v, want the undo to reach the site under any name", err)
		}

		central.close() // permanently, so the site's operator decides
		time.Sleep(twoPolls)
		s.recall("app", img.Top.Digest.String(), `,"undo":true`)
		if err := s.store.Recalled(content.Ref{Registry: "docker.io", Repo: repo, Digest: img.Top.Digest}); err != nil {
			t.Errorf("%v, want the recall lifted", err)
		}
	})
}

func TestAttachmentsOfBlockedImagesAreOnlyForAdministrators(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', age: 3d}]}\naccess: {htpasswd: " + usersFile(t) +
			", rules: [{who: 'user:ann', deny: admin}, {who: anyone, may: [pull, admin]}]}"})
		w.pulls("1", old)
		time.Sleep(4 * day)
		quarantined := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(time.Hour)
		w.pulls("1", old)
		w.isRefused(t, "new here", digestPath(quarantined.Top.Digest))
		const path = "/api/v1/attachment?image=app@"
		w.admin(path+old.Top.Digest.String(), as("ann")...).is(t, http.StatusOK)
		w.admin(path+quarantined.Top.Digest.String(), as("ann")...).is(t, http.StatusNotFound)
		w.admin(path+quarantined.Top.Digest.String()).is(t, http.StatusOK)
		w.recall("app", old.Top.Digest.String(), "")
		w.admin(path+old.Top.Digest.String(), as("ann")...).is(t, http.StatusNotFound)
		w.admin(path+old.Top.Digest.String()).is(t, http.StatusOK)
	})
}

func TestInspectHeaderHidesNoPullFromARecall(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: "access: {audit: " + filepath.Join(t.TempDir(), "audit") + "}"})
		w.get(manifestPath("1"), content.InspectHeader, "fetch").is(t, http.StatusOK)
		w.recall("app", img.Top.Digest.String(), "")
		time.Sleep(time.Minute)
		if members := w.pullsOf(""); len(members[0].Pulls) != 1 {
			t.Errorf("got %+v, want the one pull", members)
		}
	})
}
