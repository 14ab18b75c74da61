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
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const quarantineAll = `admit: {rules: [{on: "docker.io/**", age: forever, if_none: refuse}]}`

func (w *pool) reportScan(image, state, because string) answered {
	return w.order(http.MethodPost, "/api/v1/scan", fmt.Sprintf(`{"image": %q, "state": %q, "because": %q}`, image, state, because))
}

// TestStateOfAScan checks that whoever pulls a quarantined image learns what the scanner has reported, and that a report admits nothing.
func TestStateOfAScan(t *testing.T) {
	bubble(t, "one server", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: quarantineAll + "\ntags: [{match: '**', fresh: never}]"})
		name, paths := "app@"+img.Top.Digest.String(), []string{manifestPath("1"), digestPath(img.Top.Digest)}
		w.isRefused(t, "not approved here", paths...)
		for _, c := range [][3]string{
			{"scanning", "", "being scanned"},
			{"failed", "no\ndatabase", "the scan failed: no database"},
			{"rejected", "CVE-2026-1", "rejected by the scan: CVE-2026-1"},
		} {
			w.reportScan(name, c[0], c[1]).is(t, http.StatusOK)
			w.isRefused(t, c[2], paths...)
			w.why("app:1", nil, http.StatusForbidden, c[2])
		}
		w.reportScan(name, "passed", "").is(t, http.StatusBadRequest)
		w.reportScan("app:1", "scanning", "").is(t, http.StatusBadRequest)
		w.close()
		w.open()
		w.isRefused(t, "rejected by the scan: CVE-2026-1", paths...)
		if waiting := docOf[health.Status](t, w, "/api/v1/status").Waiting; len(waiting) != 1 || waiting[0].Scan == nil || waiting[0].Scan.State != "rejected" {
			t.Errorf("status has %+v, want the image once, as rejected", waiting)
		}

		w.order(http.MethodPost, "/api/v1/admit", `{"image": "app:1", "because": "a false positive"}`).is(t, http.StatusOK)
		w.pulls("1", img)
		newer := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		w.reportScan("app@"+newer.Top.Digest.String(), "rejected", "CVE-2026-2").is(t, http.StatusOK)
		w.warns("app", "1", appTag+" is an earlier image: a newer one waits until it is admitted (rejected by the scan: CVE-2026-2)")
	})
}

// TestStatusHasImagesRefusedByDigest checks that each member lists such an image, with its scan, until it is admitted.
func TestStatusHasImagesRefusedByDigest(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	members, name := membersOf(t, o, 2, quarantineAll), "docker.io/"+repo+"@"+img.Top.Digest.String()
	members[0].get(digestPath(img.Top.Digest)).is(t, http.StatusForbidden)
	members[0].reportScan(name, "failed", "no database").is(t, http.StatusOK)
	for _, w := range members {
		if a := w.admin("/api/v1/status"); !strings.Contains(string(a.body), name) || !strings.Contains(string(a.body), "no database") {
			t.Errorf("%s does not list the image with its scan: %s", w.cluster.Name, a.body)
		}
	}
	members[1].order(http.MethodPost, "/api/v1/admit", fmt.Sprintf(`{"image": %q, "because": "tested"}`, name)).is(t, http.StatusOK)
	for _, w := range members {
		if waiting := docOf[health.Status](t, w, "/api/v1/status").Waiting; len(waiting) > 0 {
			t.Errorf("%s lists %+v after it was admitted", w.cluster.Name, waiting)
		}
	}
}

const quarantineForThreeDays = `admit: {rules: [{on: "docker.io/**", age: 3d}]}` + alwaysRevalidate

func (w *pool) rejects(d content.Digest) answered {
	w.t.Helper()
	a := w.reportScan("app@"+d.String(), "rejected", "CVE-1")
	a.is(w.t, http.StatusOK)
	return a
}

func TestRejectionHoldsAnImageUntilItIsAdmitted(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: quarantineForThreeDays})
		w.pulls("1", old)
		time.Sleep(4 * day)
		next := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms, Seed: 1})
		o.Tag(repo, "2", next.Top.Digest)
		w.pulls("1", old)
		w.isRefused(t, "new here", manifestPath("2"), digestPath(next.Top.Digest))
		w.rejects(next.Top.Digest)
		w.rejects(old.Top.Digest).includes(t, `"served"`)

		time.Sleep(4 * day)
		w.pulls("1", old)
		w.isRefused(t, "rejected by the scan: CVE-1; not approved", manifestPath("2"), digestPath(next.Top.Digest))
		w.isRefused(t, "not approved", digestPath(next.Variants[0].Manifest.Digest))
		for _, x := range docOf[health.Status](t, w, "/api/v1/status").Waiting {
			if !x.From.IsZero() {
				t.Errorf("status says that %s is served from %s", x.Image, x.From)
			}
		}

		w.close()
		check(t, os.Remove(filepath.Join(w.plan.dir, "quarantine.jsonl"))) // as when the report has expired, or after a restore
		w.open()
		w.pulls("1", old)
		w.isRefused(t, "not approved", manifestPath("2"), digestPath(next.Top.Digest))
		w.admitsDigest(next)
		w.pulls("1", next)
		w.pulls("2", next)
	})
}

func TestOnlyRejectionsInQuarantineHoldAnImage(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		first := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: quarantineForThreeDays})
		w.pulls("1", first) // it is new, but its tag has nothing older
		w.rejects(first.Top.Digest).includes(t, `"served"`)
		time.Sleep(4 * day)
		rejected := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		w.pulls("1", first)
		w.rejects(rejected.Top.Digest)
		time.Sleep(day)
		fixed := o.PutImage(repo, "1", origintest.Spec{Seed: 2})
		w.pulls("1", first)
		w.reportScan("app@"+fixed.Top.Digest.String(), "failed", "no database").is(t, http.StatusOK)
		time.Sleep(2*day + time.Hour)
		w.pulls("1", first)
		time.Sleep(day)
		w.pulls("1", fixed)
	})
}

func TestRejectionReachesAllMembers(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 3, names: "direct", access: "anonymous", bucket: "none", aged: true})
		const name = "docker.io/team/app"
		expect := func(image *origintest.Image) {
			t.Helper()
			for _, w := range s.members {
				w.get(at(name, "1")).brings(t, image.Top.Content)
			}
		}
		old := s.hub.PutImage("team/app", "1", origintest.Spec{})
		expect(old)
		s.restartAfter(4 * day)
		next := s.hub.PutImage("team/app", "1", origintest.Spec{Seed: 1})
		time.Sleep(2 * siteTTL)
		expect(old)
		s.members[1].reportScan(name+"@"+next.Top.Digest.String(), "rejected", "CVE-1").is(t, http.StatusOK)
		s.restartAfter(4 * day)
		expect(old)
		for _, w := range s.members {
			w.isRefused(t, "rejected by the scan", at(name, next.Top.Digest.String()))
		}
		s.members[2].admit(name+":1", false).is(t, http.StatusOK)
		expect(next)
	})
}
