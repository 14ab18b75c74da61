package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/docs"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// trivyStandIn pulls the image with the login that Trivy would use. It finds something in the digests that the file harmful has, and
// fails for those in the file broken.
const trivyStandIn = `#!/bin/sh
set -eu
dir=$(dirname "$0")
while [ $# -gt 1 ]; do
  case $1 in
  --output) report=$2 ;;
  --exit-code) found=$2 ;;
  esac
  shift
done
skopeo copy --quiet --insecure-policy --src-tls-verify=false --authfile "$DOCKER_CONFIG/config.json" "docker://$1" "dir:$DOCKER_CONFIG/image"
if grep -q "${1#*@}" "$dir/broken"; then exit 1; fi
echo "{\"version\": \"2.1.0\", \"scanned\": \"${1#*@}\"}" >"$report"
if grep -q "${1#*@}" "$dir/harmful"; then exit "$found"; fi
`

// TestScanBeforeUse runs the manual's section about scans: its configuration, its commands and its script.
func TestScanBeforeUse(t *testing.T) {
	t.Parallel()
	needs(t, "python3", "skopeo", "openssl")
	o, dir, hook := origintest.New(), t.TempDir(), address(t)
	both := []string{"linux/amd64", "linux/arm64"}
	good := o.PutImage("library/app", "1", origintest.Spec{Platforms: both})
	harmful := o.PutImage("library/app", "2", origintest.Spec{Platforms: both, Seed: 1})
	broken := o.PutImage("library/app", "3", origintest.Spec{Platforms: both, Seed: 2})
	untagged := o.PutImage("library/app", "4", origintest.Spec{Platforms: both, Seed: 3})
	mustWrite(t, filepath.Join(dir, "harmful"), harmful.Variants[1].Manifest.Digest.String())
	mustWrite(t, filepath.Join(dir, "broken"), broken.Variants[0].Manifest.Digest.String())
	must(t, os.WriteFile(filepath.Join(dir, "trivy"), []byte(trivyStandIn), 0o700))
	binary, err := programtest.Binary()
	must(t, err)
	must(t, os.Symlink(binary, filepath.Join(dir, "tidepool")))

	page, err := docs.Pages.ReadFile("new-images.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "## Scan images")
	section = strings.NewReplacer("/etc/tidepool", dir, "127.0.0.1:5010", hook, "deploy/", "../../../deploy/").Replace(section)
	blocks := regexp.MustCompile("(?ms)^```\\w*\n(.*?)\n```").FindAllStringSubmatch(section, 2)
	commands := strings.Split(blocks[1][1], "\n")
	pool := prepare(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL, "--config", mustWrite(t, filepath.Join(dir, "config.yaml"), blocks[0][1]))
	env := []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "SCAN_LISTEN=" + hook,
		"TIDEPOOL_REGISTRY=http://" + pool.addr, "TIDEPOOL_SERVER=http://" + pool.admin}
	run(t, env[:1], "sh", "-ec", strings.Join(commands[:2], "\n"))
	pool.restart()
	script := start(t, func(cmd *exec.Cmd) { cmd.Env = append(os.Environ(), env...) }, "sh", "-c", "exec env "+commands[2])
	prints := func(text string) {
		t.Helper()
		script.await(t, text, func() bool { return strings.Contains(programtest.Tail(script.Log), text) })
	}
	prints("listening at " + hook)

	get := func(path string, status int) []byte {
		t.Helper()
		res, err := http.Get("http://" + pool.addr + "/v2/library/app/" + path)
		must(t, err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != status {
			t.Fatalf("%s: %s, %v: %.300s", path, res.Status, err, body)
		}
		return body
	}
	for _, x := range []struct {
		reference string
		image     *origintest.Image
		result    string
		status    int
		reports   int
	}{
		{"2", harmful, "stays held back, see the report", http.StatusForbidden, 1},
		{"3", broken, "stays held back, because it cannot be scanned", http.StatusForbidden, 0},
		{"1", good, "is admitted", http.StatusOK, 1},
		{untagged.Top.Digest.String(), untagged, "is admitted", http.StatusOK, 1},
	} {
		digest := x.image.Top.Digest.String()
		get("manifests/"+x.reference, http.StatusForbidden)
		prints(digest + " " + x.result)
		get("manifests/"+x.reference, x.status)
		get("manifests/"+x.image.Variants[0].Manifest.Digest.String(), x.status)
		get("blobs/"+x.image.Variants[0].Layers[0].Digest.String(), x.status)

		var referrers, report struct{ Manifests, Layers []struct{ Digest string } }
		must(t, json.Unmarshal(get("referrers/"+digest+"?artifactType=application/sarif+json", http.StatusOK), &referrers))
		if len(referrers.Manifests) != x.reports {
			t.Fatalf("%s has the reports %v", x.reference, referrers.Manifests)
		}
		for _, m := range referrers.Manifests {
			must(t, json.Unmarshal(get("manifests/"+m.Digest, http.StatusOK), &report))
			for i, platform := range x.image.Variants {
				if text := get("blobs/"+report.Layers[i].Digest, http.StatusOK); !strings.Contains(string(text), platform.Manifest.Digest.String()) {
					t.Errorf("%s: %s", x.reference, text)
				}
			}
		}
	}
	res, err := http.Post("http://"+hook, "application/json", nil)
	must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized {
		t.Errorf("an event without the token: %s", res.Status)
	}
}
