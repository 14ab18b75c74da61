package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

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
