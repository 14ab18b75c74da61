package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/docs"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// trivyStandIn pulls the image with the login that Trivy would use. Its report is the file that is named after the digest, or else that
// of a clean Alpine. It fails once if there is a file DIGEST.fails.
const trivyStandIn = `#!/bin/sh
set -eu
dir=$(dirname "$0") command=$1
while [ $# -gt 1 ]; do
  case $1 in
  --output) report=$2 ;;
  --exit-code) found=$2 ;;
  esac
  shift
done
if [ "$command" = convert ]; then exec cp "$1" "$report"; fi
skopeo copy --quiet --insecure-policy --src-tls-verify=false --authfile "$DOCKER_CONFIG/config.json" "docker://$1" "dir:$DOCKER_CONFIG/image"
digest=${1#*@}
if rm "$dir/$digest.fails" 2>/dev/null; then exit 1; fi
echo "{\"ArtifactName\": \"$digest\", $(cat "$dir/$digest" 2>/dev/null || cat "$dir/clean")}" >"$report"
if grep -q VulnerabilityID "$report"; then exit "$found"; fi
`

// The parts of Trivy's JSON reports that the script reads. It exits with 0 for all but the second.
const (
	alpine          = `"Metadata": {"OS": {"Family": "alpine", "Name": "3.23.0"}}`
	cleanReport     = alpine + `, "Results": [{"Class": "os-pkgs", "Packages": [{}]}]`
	harmfulReport   = alpine + `, "Results": [{"Class": "os-pkgs", "Packages": [{}], "Vulnerabilities": [{"VulnerabilityID": "CVE-2026-1"}]}]`
	noPackageReport = alpine + `, "Results": [{"Class": "os-pkgs"}]`
	fedoraReport    = `"Metadata": {"OS": {"Family": "fedora", "Name": "42"}}, "Results": [{"Class": "lang-pkgs", "Packages": [{}]}]`
	endOfLifeReport = `"Metadata": {"OS": {"Family": "alpine", "Name": "3.8.0", "EOSL": true}}, "Results": [{"Class": "os-pkgs", "Packages": [{}]}]`
	noOSReport      = `"Metadata": {}, "Results": [{"Class": "lang-pkgs", "Packages": [{}]}]`
)

// announceHeld sends the script the event image.held, as tidepool would.
func announceHeld(t *testing.T, hook, token, subject string, image *origintest.Image) {
	t.Helper()
	event := fmt.Sprintf(`{"type": "tidepool.image.held", "subject": %q, "data": {"newest": %q}}`, subject, image.Top.Digest)
	req, err := http.NewRequest(http.MethodPost, "http://"+hook, strings.NewReader(event))
	must(t, err)
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusAccepted {
		t.Fatalf("the script answers an event with %s, want 202", res.Status)
	}
}

// TestScanBeforeUse runs the manual's section about scans: its configuration, its commands and its script.
func TestScanBeforeUse(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t, "python3", "skopeo", "openssl")
	o, dir, hook := origintest.New(), t.TempDir(), address(t)
	both := []string{"linux/amd64", "linux/arm64"}
	good := o.PutImage("library/app", "1", origintest.Spec{Platforms: both})
	seed := uint64(0)
	reported := func(repo, tag, report string, platforms ...string) *origintest.Image { // the report is that of the last platform
		seed++
		img := o.PutImage(repo, tag, origintest.Spec{Platforms: platforms, Seed: seed})
		mustWrite(t, filepath.Join(dir, img.Variants[len(img.Variants)-1].Manifest.Digest.String()), report)
		return img
	}
	flaky, untagged := reported("library/app", "flaky", cleanReport), reported("library/app", "untagged", cleanReport)
	missed, scratch := reported("library/app", "missed", cleanReport), reported("library/static", "1", noOSReport)
	mustWrite(t, filepath.Join(dir, flaky.Top.Digest.String()+".fails"), "")
	mustWrite(t, filepath.Join(dir, "clean"), cleanReport)
	must(t, os.WriteFile(filepath.Join(dir, "trivy"), []byte(trivyStandIn), 0o700))
	binary, err := program()
	must(t, err)
	must(t, os.Symlink(binary, filepath.Join(dir, "tidepool")))

	page, err := docs.Pages.ReadFile("new-images.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "## Scan images")
	section = strings.NewReplacer("/etc/tidepool", dir, "127.0.0.1:5010", hook, "deploy/", "../../../../deploy/").Replace(section)
	blocks := regexp.MustCompile("(?ms)^```\\w*\n(.*?)\n```").FindAllStringSubmatch(section, 3)
	commands := strings.Split(blocks[1][1], "\n")
	pool := prepare(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL, "--config", mustWrite(t, filepath.Join(dir, "config.yaml"), blocks[0][1]))
	env := []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "SCAN_LISTEN=" + hook, "SCAN_RETRY=0.5", "SCAN_WITHOUT_OS=docker.io/*/static",
		"TIDEPOOL_REGISTRY=http://" + pool.addr, "TIDEPOOL_SERVER=http://" + pool.admin}
	run(t, env[:1], "sh", "-ec", strings.Join(commands[:2], "\n"))
	pool.restart()
	get := func(path string, status int) []byte {
		t.Helper()
		if !strings.HasPrefix(path, "static/") {
			path = "app/" + path
		}
		res, err := http.Get("http://" + pool.addr + "/v2/library/" + path)
		must(t, err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != status {
			t.Fatalf("%s: %s, %v: %.300s", path, res.Status, err, body)
		}
		return body
	}
	get("manifests/missed", http.StatusForbidden)
	pool.stop(t) // its event is lost
	pool.restart()
	script := start(t, func(cmd *exec.Cmd) { cmd.Env = append(os.Environ(), env...) }, "sh", "-c", "exec env "+commands[2])
	prints := func(text string) {
		t.Helper()
		script.await(t, text, func() bool { return strings.Contains(read(t, script.Log), text) })
	}
	prints(missed.Top.Digest.String() + " is admitted")

	// An event may arrive after the script has found its image in the status. Images are scanned in order, so the next one ends the wait.
	announceHeld(t, hook, read(t, filepath.Join(dir, "hook")), "docker.io/library/app:missed", missed)
	get("static/manifests/1", http.StatusForbidden)
	prints(scratch.Top.Digest.String() + " is admitted")
	if scans := strings.Count(read(t, script.Log), missed.Top.Digest.String()+" is admitted"); scans != 1 {
		t.Errorf("an image whose event came late was scanned %d times, want once", scans)
	}

	harmful := reported("library/app", "harmful", harmfulReport, both...)
	for _, x := range []struct {
		reference string
		image     *origintest.Image
		objection string
		reports   int
	}{
		{"harmful", harmful, "Trivy found CVE-2026-1", 1},
		{"fedora", reported("library/app", "fedora", fedoraReport), "Trivy has not checked the packages of fedora 42", 1},
		{"stripped", reported("library/app", "stripped", noPackageReport), "Trivy has not checked the packages of alpine", 1},
		{"old", reported("library/app", "old", endOfLifeReport), "alpine 3.8.0 is past its end of life", 1},
		{"arch", reported("library/app", "arch", noOSReport), "Trivy recognizes no OS", 1},
		{"windows", reported("library/app", "windows", cleanReport, "windows/amd64"), "Trivy scans only Linux images", 0},
		{"hidden", reported("library/app", "hidden", harmfulReport, "linux/amd64", "unknown/unknown"), "Trivy scans only Linux images", 1},
		{"flaky", flaky, "", 1},
		{"1", good, "", 1},
		{untagged.Top.Digest.String(), untagged, "", 1},
	} {
		digest, result, status := x.image.Top.Digest.String(), "is admitted", http.StatusOK
		if x.objection != "" {
			result, status = "stays held back: "+x.objection, http.StatusForbidden
		}
		get("manifests/"+x.reference, http.StatusForbidden)
		prints(digest + " " + result)
		if body := get("manifests/"+x.reference, status); x.objection != "" && !strings.Contains(string(body), "rejected by the scan: "+x.objection) {
			t.Errorf("%s: the refusal does not say %q: %s", x.reference, x.objection, body)
		}
		get("manifests/"+x.image.Variants[0].Manifest.Digest.String(), status)
		get("blobs/"+x.image.Variants[0].Layers[0].Digest.String(), status)

		var referrers, report struct{ Manifests, Layers []struct{ Digest string } }
		must(t, json.Unmarshal(get("referrers/"+digest+"?artifactType=application/sarif+json", http.StatusOK), &referrers))
		if len(referrers.Manifests) != x.reports {
			t.Fatalf("%s has the reports %v", x.reference, referrers.Manifests)
		}
		for _, m := range referrers.Manifests {
			must(t, json.Unmarshal(get("manifests/"+m.Digest, http.StatusOK), &report))
			for i, platform := range x.image.Variants {
				if !strings.HasPrefix(platform.Platform, "linux/") {
					continue
				}
				if text := get("blobs/"+report.Layers[i].Digest, http.StatusOK); !strings.Contains(string(text), platform.Manifest.Digest.String()) {
					t.Errorf("%s: %s", x.reference, text)
				}
			}
		}
	}
	prints(flaky.Top.Digest.String() + " stays held back, and cannot be scanned")

	// The operator's commands, but for that of oras. The second scan finds nothing.
	mustWrite(t, filepath.Join(dir, harmful.Variants[1].Manifest.Digest.String()), cleanReport)
	operator, _, _ := strings.Cut(strings.ReplaceAll(blocks[2][1], "NAME@DIGEST", "docker.io/library/app@"+harmful.Top.Digest.String()), "\noras ")
	if out := run(t, env, "sh", "-ec", operator); !strings.Contains(out, "CVE-2026-1") {
		t.Errorf("the status does not have the finding:\n%s", out)
	}
	get("manifests/harmful", http.StatusOK)

	// A rescan that finds something withdraws nothing, and says so.
	mustWrite(t, filepath.Join(dir, good.Variants[1].Manifest.Digest.String()), harmfulReport)
	name := "docker.io/library/app@" + good.Top.Digest.String()
	mentionsRecall := func(command string) string {
		out := run(t, env, "sh", "-c", "export TIDEPOOL_TOKEN_FILE="+dir+"/scanner; "+command)
		if !strings.Contains(out, "tidepool recall "+name) {
			t.Errorf("%s: want the recall command for the image that is still served, got:\n%s", command, out)
		}
		return out
	}
	const verdict = "is rejected but still served: Trivy found CVE-2026-1"
	if out := mentionsRecall("python3 ../../../../deploy/scan/scan.py " + name + " || :"); !strings.Contains(out, verdict) {
		t.Errorf("want the script to say %q, got:\n%s", verdict, out)
	}
	for _, command := range []string{"status", "ls", "why app:1", "history app:1", "admit app:1 --dry-run"} {
		mentionsRecall("tidepool " + command)
	}
	get("manifests/1", http.StatusOK)

	res, err := http.Post("http://"+hook, "application/json", nil)
	must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized {
		t.Errorf("an event without the token: %s", res.Status)
	}
}
