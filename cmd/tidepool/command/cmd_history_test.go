package command

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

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
