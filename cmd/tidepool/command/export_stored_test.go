package command

import (
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestExportWritesWhatIsStored(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	o.RateLimit(7, 6*time.Hour, "192.0.2.7")
	s := running(t, origintest.Serve(t, o).URL, "missing: 0s")
	o.PutImage(repo, "limited", tinySpec(9))
	names := []string{"app:limited"}
	for n := range 6 {
		tag := strconv.Itoa(n)
		pull(t, s, tag, o.PutImage(repo, tag, tinySpec(n)))
		names = append(names, "app:"+tag)
	}
	succeeds(t, "pin", "app:0", "--referrers=never")
	exports := func(images []string, texts ...string) {
		t.Helper()
		code, out, said := typed(t, append([]string{"export", "--server", s.AdminAddr.String(), "-o", filepath.Join(t.TempDir(), "x.tar")}, images...)...)
		for _, want := range texts {
			if code != 3 || !strings.Contains(out+said, want) {
				t.Errorf("exit code %d, want 3 and %q: %s%s", code, want, out, said)
			}
		}
	}
	exports(names, "6 images", "this costs 1 pull", "1 more window")
	o.When().Status(http.StatusServiceUnavailable)
	exports(names, "6 images")
}

func TestExportInAnOutageWarnsOfUnknownSignatures(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	s := running(t, origintest.Serve(t, o).URL, "")
	o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	o.PutImage(repo, "2", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 2})
	succeeds(t, "pin", "app:1", "--referrers=never")
	succeeds(t, "pin", "app:2")
	o.When().Status(http.StatusServiceUnavailable)
	succeeds(t, "export", "--server", s.AdminAddr.String(), "-o", filepath.Join(t.TempDir(), "x.tar"), "app:2") // its pin has looked them up
	code, out, said := typed(t, "export", "--server", s.AdminAddr.String(), "-o", filepath.Join(t.TempDir(), "x.tar"), "app:1")
	if code != 3 || !strings.Contains(out, "1 image") || !strings.Contains(said, "signatures") {
		t.Errorf("exit code %d, want 3, the image and a warning: %s%s", code, out, said)
	}
}
