package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const alwaysRevalidate = "\ntags: [{match: '**', fresh: 0s}]"

func (w *pool) admit(image string, isDryRun bool) answered {
	return w.order(http.MethodPost, "/api/v1/admit", fmt.Sprintf(`{"image":%q,"because":"tested","dry_run":%t}`, image, isDryRun))
}

func (a answered) includes(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(string(a.body), text) {
			t.Errorf("want %q in the response: %s", text, a.body)
		}
	}
}

func (s signer) publish(o *origintest.Origin, seed uint64) *origintest.Image {
	image := o.PutImage(repo, "1", origintest.Spec{Seed: seed})
	s.tag(o, image.Top.Digest, image.Top.Digest)
	return image
}

// TestSignatureAndScan checks the manual's rule that requires both: neither is enough, and an unsigned image leaves the tag working.
func TestSignatureAndScan(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o, key, dir := origintest.New(), newSigner(t, "a.pub"), t.TempDir()
		new(ruled).accounts(t, dir)
		file := policies(t, "gcr.io/distroless/*", "docker.io/**", "/etc/tidepool/distroless.pub", key.file, "token:scanner", "user:bob",
			"tokens: /etc/tidepool/tokens", "htpasswd: "+dir+"/users, rules: [{who: anyone, may: [pull, admin]}]")[4]
		w := inBubble(t, o, plan{file: file + alwaysRevalidate})
		signed := key.publish(o, 0)
		w.isRefused(t, "not approved here", manifestPath("1"))
		w.scans(signed)
		w.admitsDigest(signed)
		w.pulls("1", signed)

		unsigned := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		d := unsigned.Top.Digest
		w.pulls("1", signed)
		w.scans(unsigned)
		for _, name := range []string{"app:1", "app@" + d.String()} {
			w.admit(name, true).includes(t, "sign the image")
			a := w.admit(name, false)
			a.is(t, http.StatusBadRequest)
			a.includes(t, "sign the image")
			w.pulls("1", signed)
		}

		// An earlier version, or another instance with the same bucket, may have admitted it.
		if err := w.store.Admit(content.Ref{Registry: "docker.io", Repo: repo}.At(d), cache.AdmissionException{At: time.Now()}); err != nil {
			t.Fatal(err)
		}
		w.pulls("1", signed)
		w.warns("app", "1", appTag+" is an earlier image: the newer one is admitted, but not signed")
		w.isRefused(t, "not signed", digestPath(d))
		key.tag(o, d, d)
		time.Sleep(2 * time.Minute)
		w.pulls("1", unsigned)
	})
}

func TestRecallOfUnsignedImageRestoresTheSignedOne(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o, key := origintest.New(), newSigner(t, "a.pub")
		w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + key.file + "}]}]}" + alwaysRevalidate})
		signed := key.publish(o, 0)
		w.get(manifestPath("1"), "User-Agent", containerdModel.agent).is(t, http.StatusOK)
		w.pulls("1", signed)
		var newest *origintest.Image
		for seed := range uint64(2) {
			newest = o.PutImage(repo, "1", origintest.Spec{Seed: 1 + seed})
			w.isRefused(t, "not signed", manifestPath("1"))
		}
		risks := docOf[health.Status](t, w, "/api/v1/status").Outage.AtRisk
		if len(risks) != 1 || !strings.Contains(risks[0].Advice, "not signed by the key a.pub") || strings.Contains(risks[0].Advice, "recalled") {
			t.Errorf("status has %+v, want the tag with the missing signature as its one reason", risks)
		}
		for _, more := range []string{`,"dry_run":true`, ""} {
			if tags := w.recall("app", newest.Top.Digest.String(), more).Tags; len(tags) != 1 || tags[0].Now != signed.Top.Digest.String() {
				t.Errorf("recall%s predicts %+v, want the signed image", more, tags)
			}
		}
		w.pulls("1", signed)
	})
}

func TestRecallNeverFallsBackToAnUnapprovedImage(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: quarantineAll + alwaysRevalidate})
		var images []*origintest.Image
		for seed := range uint64(3) {
			images = append(images, o.PutImage(repo, "1", origintest.Spec{Seed: seed}))
			w.get(manifestPath("1"))
			if seed != 1 {
				w.admitsDigest(images[seed])
				w.pulls("1", images[seed])
			}
		}
		w.recall("app", images[2].Top.Digest.String(), "")
		w.pulls("1", images[0])
		if tags := w.recall("app", images[0].Top.Digest.String(), "").Tags; len(tags) != 1 || tags[0].Now != "" {
			t.Errorf("the recall of the substitute predicts %+v, want that the tag's pulls fail", tags)
		}
		w.isRecalled(t, manifestPath("1"))
	})
}

func TestIncompleteImageIsNotAdmittedDuringAnOutage(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: quarantineAll + alwaysRevalidate})
		complete := o.PutImage(repo, "1", origintest.Spec{})
		w.admit("app:1", false).is(t, http.StatusOK)
		w.pulls("1", complete)
		incomplete := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		w.pulls("1", complete)
		outage := o.When().Status(http.StatusServiceUnavailable)
		for _, name := range []string{"app:1", "app@" + incomplete.Top.Digest.String()} {
			a := w.admit(name, false)
			a.is(t, http.StatusBadRequest)
			a.includes(t, "would make pulls fail")
			w.pulls("1", complete)
		}
		outage.End()
		time.Sleep(time.Hour)
		w.admit("app:1", false).is(t, http.StatusOK)
		w.pulls("1", incomplete)
	})
}

func TestUnverifiableSignatureIsReportedOnce(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o, key := origintest.New(), newSigner(t, "a.pub")
		w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + key.file + "}]}]}"})
		d := key.publish(o, 0).Top.Digest.String()
		o.When(origintest.Where(func(r *origintest.Request) bool { return r.Ref != "1" && r.Ref != d })).Status(http.StatusServiceUnavailable)
		w.get(manifestPath("1")).is(t, http.StatusBadGateway)
		var doc newimages.Admitted
		err := json.Unmarshal(w.admit("app:1", true).body, &doc)
		if err != nil || !strings.Contains(doc.Refused, "cannot determine whether it is signed") || strings.Contains(doc.Refused, "\n") {
			t.Errorf("got %+v (%v), want one line that says why the signature cannot be checked", doc, err)
		}
	})
}

// TestRejectionIsNamed checks that a scanner's rejection is shown before an admission overrules it, and again if a rescan renews it.
func TestRejectionIsNamed(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: quarantineAll})
		name := "docker.io/" + repo + "@" + image.Top.Digest.String()
		w.isRefused(t, "not approved here", manifestPath("1"))
		w.reportScan(name, "rejected", "CVE-1").is(t, http.StatusOK)
		for _, a := range []answered{w.admin("/api/v1/why?image=app:1"), w.admit("app:1", true), w.admit("app:1", false)} {
			a.includes(t, "rejected by the scan: CVE-1")
		}
		w.pulls("1", image)
		w.warns("app", "1")

		w.reportScan(name, "rejected", "CVE-2").includes(t, `"served"`)
		w.reportScan(name, "failed", "no database").includes(t, `"served"`)
		time.Sleep(40 * day)
		w.reportScan("app@"+content.Sum(nil).String(), "scanning", "").is(t, http.StatusOK) // this drops expired reports
		w.pulls("1", image)
		w.warns("app", "1", appTag+" is still served although it was rejected by the scan: CVE-2; an operator can block it with tidepool recall "+name)
		w.admin("/api/v1/why?image="+name).includes(t, "CVE-2", "tidepool recall "+name)
		w.admin("/api/v1/status").includes(t, "CVE-2")
		w.recall("app", image.Top.Digest.String(), "")
		if rejected := docOf[health.Status](t, w, "/api/v1/status").Rejected; len(rejected) > 0 {
			t.Errorf("status lists %+v as served after its recall", rejected)
		}
	})
}

// TestTagThatMovesWithinTwelveHours checks that views say why its new image is served, and that it is not if the first one was admitted.
func TestTagThatMovesWithinTwelveHours(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: fmt.Sprintf(threeDays, "") + alwaysRevalidate})
		w.pulls("1", o.PutImage(repo, "1", origintest.Spec{}))
		second := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		w.pulls("1", second)
		for _, a := range []answered{w.admin("/api/v1/why?image=app:1"), w.get("/why?image=app:1"), w.admit("app:1", true)} {
			a.includes(t, "for 12 hours")
		}
		w.admit("app:1", false).is(t, http.StatusOK)
		third := o.PutImage(repo, "1", origintest.Spec{Seed: 2})
		w.pulls("1", second)
		w.admin("/api/v1/status").includes(t, third.Top.Digest.String())
		w.isRefused(t, "new here", digestPath(third.Top.Digest))
	})
}

func TestAdmittingAnEarlierImageLeavesItsSuccessorServed(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: fmt.Sprintf(threeDays, "") + alwaysRevalidate})
		first := o.PutImage(repo, "1", origintest.Spec{})
		w.pulls("1", first)
		second := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		w.pulls("1", second)
		w.admitsDigest(first)
		w.close()
		w.open()
		w.pulls(second.Top.Digest.String(), second)
	})
}
