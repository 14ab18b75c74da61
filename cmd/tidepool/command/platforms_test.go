package command

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestMissingPlatformsAreReported(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	img := o.PutImage(repo, "index", origintest.Spec{Platforms: []string{"linux/amd64"}})
	o.PutImage(repo, "plain", origintest.Spec{Seed: 1})
	registry := origintest.Serve(t, o).URL
	from := " --from http://" + running(t, registry, "").Addr.String()
	t.Chdir(t.TempDir())
	for _, c := range []struct {
		line, say string
		code      int
	}{
		{"warm app:index --platform linux/amd64,linux/arm64", "does not supply an image for linux/arm64", partlyDone},
		{"export -o 1.tar app:index --platform linux/amd64,linux/arm64" + from, "missing: an image for linux/arm64", partlyDone},
		{"export -o 2.tar app:plain --platform linux/aarch64" + from, "only for linux/amd64, not for linux/arm64", 0},
	} {
		if code, _, said := typed(t, strings.Fields(c.line)...); code != c.code || !strings.Contains(said, c.say) {
			t.Errorf("%s: want exit code %d and %q, got %d:\n%s", c.line, c.code, c.say, code, said)
		}
		if n := o.Count(origintest.Blob, origintest.GET); n < len(img.Blobs) {
			t.Errorf("%s: %d blobs were fetched, want those of linux/amd64", c.line, n)
		}
	}
	pull(t, siteWith(t, "1.tar"), "index", img)
}

// siteWith starts an offline server, and imports a bundle.
func siteWith(t *testing.T, bundle string) *server.Server {
	t.Helper()
	site := running(t, origintest.Serve(t, origintest.New()).URL, "offline: true")
	succeeds(t, "import", bundle, "--to", "http://"+site.Addr.String())
	return site
}

func TestExportTakesWhatPodsRun(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	old := o.PutImage(repo, "latest", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	o.PutImage(repo, "latest", origintest.Spec{Seed: 1})
	s := running(t, origintest.Serve(t, o).URL, "")
	objects := fileWith(t, `apiVersion: v1
items:
- {kind: Pod, spec: {containers: [{name: a, image: app}]}, status: {containerStatuses: [{name: a, imageID: "app@`+old.Top.Digest.String()+`"}]}}
- {kind: Node, status: {nodeInfo: {operatingSystem: linux, architecture: arm64}}}
kind: List`)
	file := filepath.Join(t.TempDir(), "site.tar")
	succeeds(t, "export", "-o", file, "-f", objects, "--from", "http://"+s.Addr.String())
	if n := o.Count(origintest.Blob, origintest.GET); n != len(old.Blobs)/2 {
		t.Errorf("%d of %d blobs were fetched, want those of the node's platform", n, len(old.Blobs))
	}
	old.Blobs = nil
	pull(t, siteWith(t, file), "latest", old)
}
