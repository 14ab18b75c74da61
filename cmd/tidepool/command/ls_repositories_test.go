package command

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestListOfRepositoriesEndsWithTheDisksUse(t *testing.T) {
	o := origintest.New()
	s := running(t, origintest.Serve(t, o).URL, "")
	pull(t, s, "1", o.PutImage(repo, "1", origintest.Spec{}))
	used := ask[health.Status](t, "status").Disk.Used
	total := "total on disk: " + cli.Size(used) + " = " + cli.Size(used) + " own + 0 B shared"

	if code, out, errs := says(t.Context(), "ls", "--repositories"); code != 0 || !strings.Contains(out, repo) || !strings.Contains(out, total) {
		t.Errorf("got %d, want the repository and %q:\n%s%s", code, total, out, errs)
	}
	if _, out, _ := says(t.Context(), "ls", "--repositories", "other"); !strings.HasPrefix(out, "no repositories found\n"+total) {
		t.Errorf("a search without a match prints:\n%s", out)
	}
	_, out, _ := says(t.Context(), "ls", "--repositories", "--output", "json")
	var list images.RepositoryList
	if err := json.Unmarshal([]byte(out), &list); err != nil || list.Disk.Used != used || list.Repositories[0].Own != used {
		t.Errorf("%v, want %d bytes: %s", err, used, out)
	}
	if code, _, errs := says(t.Context(), "ls", "--repositories", "--since", "1h"); code == 0 || !strings.Contains(errs, "since") {
		t.Errorf("with --since: %d %s", code, errs)
	}
}
