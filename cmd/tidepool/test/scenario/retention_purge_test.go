package scenario

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/retention"
)

// describeExpired returns the entries of a report as lines, with the names of the known images in place of their digests.
func describeExpired(r retention.Report, images map[string][]byte) (lines []string) {
	for _, x := range r.Expired {
		name := strings.TrimPrefix(x.Image, ciRepo)
		for known, manifest := range images {
			name = strings.Replace(name, digestOfManifest(manifest)[len("sha256:"):], known, 1)
		}
		lines = append(lines, fmt.Sprintf("%s %s %s", strings.Replace(name, "@sha256:", "@", 1), x.Rule, x.When))
	}
	slices.Sort(lines)
	return lines
}

// isAbout reports whether two sizes differ by no more than a few manifests.
func isAbout(a, b int64) bool { return max(a-b, b-a) < 8<<10 }

func TestPreviewOfExpiryAgreesWithTheRunAndTheStore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	// Regular passes are ten minutes apart on a disk, and at least 15 in a bucket.
	const push = "untagged: 4h, rules: [{on: '**:prod'}, {on: '**:trial', keep: 3m, dry_run: true}, {on: '**', keep: 3m}]"
	onHostingSites(t, push, func(t *testing.T, s *hostingSite) {
		copies := int64(min(2, len(s.members)))
		images := map[string][]byte{}
		for _, tag := range []string{"old", "shared", "trial", "scanned", "listed", "prod"} {
			images[tag] = s.next().image(ciRepo, tag, mebibytes(1, tag))
		}
		s.next().sign(ciRepo, images["old"], ".sig", "signature")
		s.next().image(apps+"/other", "prod", mebibytes(1, "shared"))
		s.next().replacesList(listOf(ciRepo + ":listed"))
		time.Sleep(2 * time.Minute)
		s.next().head("/v2/"+ciRepo+"/manifests/scanned", "User-Agent", "trivy/0.58.1 go-containerregistry/v0.20.3").is(t, http.StatusOK)
		time.Sleep(2 * time.Minute)

		before, preview := s.stored(), s.expire(true)
		s.wantExisting(true, "old", "shared", "trial")
		want := []string{
			":old push.rules[2] now", ":sha256-old.sig push.rules[2] after_grace", ":shared push.rules[2] now", ":trial push.rules[1] without_dry_run",
			"@old push.rules[2] after_grace", "@shared push.rules[2] after_grace", "@trial push.rules[1] without_dry_run",
		}
		if got := describeExpired(preview, images); !slices.Equal(got, want) {
			t.Errorf("the preview has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if k := preview.Kept; len(k) != 2 || k[0].Reason != "listed" || k[1].Reason != "pulled" || !strings.HasPrefix(k[1].Client, "trivy/0.58.1 at ") {
			t.Errorf("the preview keeps %+v, want the listed tag, and the one that trivy has pulled", k)
		}
		if preview.Freed != 0 || !isAbout(preview.WithoutDryRun, copies<<20) || len(preview.Skipped)+len(preview.Silent) > 0 {
			t.Errorf("the preview is %+v, want nothing freed now, and a layer without dry_run", preview)
		}

		run := s.expire(false)
		preview.Expired = slices.DeleteFunc(preview.Expired, func(x retention.Expired) bool { return x.When == retention.WithoutDryRun })
		preview.DryRun, preview.WithoutDryRun = false, 0
		if !reflect.DeepEqual(run, preview) {
			t.Errorf("the run is %+v, want the preview %+v", run, preview)
		}
		s.wantExisting(false, "old", "shared")
		s.wantExisting(true, "trial", "scanned", "listed", "prod", digestOfManifest(images["old"]))

		// Only the grace period changes, so that the test need not wait for hours.
		s.reconfigure("untagged: 4h, rules: [{on: '**:prod'}", "untagged: 2m, rules: [{on: '**:{prod,scanned}'}")
		time.Sleep(12 * time.Minute)
		if freed := before - s.stored(); freed != preview.FreedLater || freed < 1<<20 {
			t.Errorf("%d bytes were freed, but the preview has promised %d", freed, preview.FreedLater)
		}
	})
}

func TestExpiryFreesWhatItReports(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, "untagged: 20m", func(t *testing.T, s *hostingSite) {
		time.Sleep(2 * time.Minute)
		images := map[string][]byte{"deleted": s.next().image(ciRepo, "deleted", mebibytes(1, "deleted"))}
		s.next().image(ciRepo, "kept", "kept")
		s.next().send(http.MethodDelete, "/v2/"+ciRepo+"/manifests/deleted", nil).is(t, http.StatusAccepted)
		s.expire(false) // a bucket's grace period begins when a run finds the image unused
		time.Sleep(20*time.Minute + time.Second)

		before, preview, run := s.stored(), s.expire(true), s.expire(false)
		if got := describeExpired(run, images); !slices.Equal(got, []string{"@deleted push.untagged now"}) {
			t.Errorf("the run has removed %q, want the deleted image", got)
		}
		if freed := before - s.stored(); freed < 1<<20 || run.Freed != freed || preview.Freed != freed {
			t.Errorf("%d bytes were freed, but the run reports %d, and the preview %d", freed, run.Freed, preview.Freed)
		}
		if again := s.expire(false); len(again.Expired) > 0 || again.Freed+again.FreedLater != 0 {
			t.Errorf("a second run reports %+v, want nothing", again)
		}
	})
}

func TestExpiryKeepsItsGuards(t *testing.T) {
	testenv.Slow(t)
	const push = "rules: [{on: '**', keep: 10m}]"
	bubble(t, "a clock that has jumped", func(t *testing.T) {
		var offset time.Duration
		s := startHostingSite(t, onDisk, fleetSetup{push: push, now: func() time.Time { return time.Now().Add(offset) }})
		s.next().image(ciRepo, "1", "layer")
		s.members[0].close()
		offset = 400 * day
		s.members[0].open()
		if r := s.expire(false); len(r.Expired) > 0 || len(r.Skipped) != 1 || !strings.Contains(r.Skipped[0], "clock") {
			t.Errorf("got %+v, want nothing but a note on the clock", r)
		}
		s.wantExisting(true, "1")
	})
	bubble(t, "lost records of pulls", func(t *testing.T) {
		s := startHostingSite(t, onDisk, fleetSetup{push: push})
		s.next().image(ciRepo, "1", "layer")
		time.Sleep(11 * time.Minute)
		s.members[0].restartWithoutMetadata()
		if r := s.expire(false); len(r.Expired) > 0 || len(r.Kept) != 1 || r.Kept[0].Reason != "unknown" {
			t.Errorf("got %+v, want the tag kept for lack of records", r)
		}
	})
}
