package repo

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// The container image has no files of time zones, so the program that its Dockerfile builds must have them in it.
func TestImageHasTimeZones(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dockerfile, err := os.ReadFile(repoRoot + "Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	list := []string{"list", "-deps"}
	if tags := regexp.MustCompile(`go build .*-tags (\S+)`).FindSubmatch(dockerfile); tags != nil {
		list = append(list, "-tags", string(tags[1]))
	}
	cmd := exec.CommandContext(t.Context(), "go", append(list, "./cmd/tidepool")...)
	cmd.Dir = repoRoot
	packages, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(strings.Fields(string(packages)), "time/tzdata") {
		t.Error("TZ is passed over in the container image")
	}
}
