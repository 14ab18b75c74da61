package command

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestHistoryCommand shows it to a person.
func TestHistoryCommand(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	s := running(t, origintest.Serve(t, o).URL, "")
	if code, _, errs := says(t.Context(), "history", "app:1"); code != failed || !strings.Contains(errs, "has never been requested") {
		t.Errorf("%d %s", code, errs)
	}
	pull(t, s, "1", img)
	code, out, errs := says(t.Context(), "history", "app:1")
	if rows := strings.Split(strings.TrimSpace(out), "\n"); code != 0 || len(rows) != 2 || !strings.Contains(rows[1], img.Top.Digest.String()) || !strings.HasSuffix(rows[1], "yes") {
		t.Errorf("%d\n%s%s", code, out, errs)
	}
}

// The explanation is the same for a tag that was pulled and one that does not exist, so it reveals no private name.
func TestCommandsSayThatCallersTagsAreUnknown(t *testing.T) {
	o := origintest.New()
	image := o.PutImage(repo, "1", origintest.Spec{})
	pull(t, running(t, origintest.Serve(t, o).URL, "upstreams: {docker.io: {access: caller, access_if_down: 1d}}"), "1", image)
	for _, command := range [][]string{{"history"}, {"recall", "--yes", "--because", "test"}} {
		code, out, errs := says(t.Context(), append(command, "app:1")...)
		if code == 0 || !strings.Contains(errs, "docker.io has access: caller") {
			t.Errorf("%v: exit code %d, %q; want a failure that names access: caller", command, code, errs)
		}
		_, otherOut, otherErrs := says(t.Context(), append(command, "app:2")...)
		if other := strings.ReplaceAll(otherOut+otherErrs, "app:2", "app:1"); other != out+errs {
			t.Errorf("%v: %q for a pulled tag and %q for another, want the same", command, out+errs, other)
		}
	}
	if code, _, errs := says(t.Context(), "recall", "--yes", "--because", "test", "app@"+image.Top.Digest.String()); code != 0 {
		t.Errorf("recall by digest: exit code %d, %q; want success", code, errs)
	}
}
