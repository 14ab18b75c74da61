package command

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/inspect"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/manage"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestShowCommand(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	const text = `{"spdxVersion":"SPDX-2.3"}`
	o.PutArtifact(repo, img.Variants[1].Manifest.Descriptor, "application/spdx+json", origintest.Bytes([]byte(text)))
	o.PutArtifact(repo, img.Top.Descriptor, "application/vnd.dev.cosign.artifact.sig.v1+json")
	plain := o.PutImage(repo, "2", origintest.Spec{Seed: 1})
	audit := t.TempDir() + "/audit.jsonl"
	s := running(t, origintest.Serve(t, o).URL, "access: {audit: "+audit+"}\n")
	pull(t, s, "1", img)
	awaitAudit(t, audit, "pull")
	from := "--from=http://" + s.Addr.String()

	code, out, errs := says(t.Context(), "show", from, "app:1")
	for _, want := range []string{img.Top.Digest.String(), "linux/amd64", "linux/arm64", img.Variants[0].Layers[0].Digest.String(), "signature", "SBOM", "127.0.0.1  -     1 "} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("%d %s: no %s in\n%s", code, errs, want, out)
		}
	}
	var doc manage.ShownImage
	if code, out, errs = says(t.Context(), "show", from, "app:1", "--output", "json"); json.Unmarshal([]byte(out), &doc) != nil || len(doc.Attached) != 2 ||
		doc.Attached[1].Platform != "linux/arm64" || doc.Attached[1].Kind != inspect.SBOM || len(doc.Pulls) != 1 {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if code, out, errs = says(t.Context(), "show", from, "app:1", "--sbom", "--platform", "linux/arm64"); code != 0 || out != text {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if code, _, errs = says(t.Context(), "show", from, "app:1", "--sbom", "--platform", "linux/amd64"); code != failed || !strings.Contains(errs, "linux/arm64") {
		t.Errorf("%d %s", code, errs)
	}
	if code, out, errs = says(t.Context(), "show", from, "app:2"); code != 0 || !strings.Contains(out, plain.Variants[0].Layers[0].Digest.String()) || !strings.Contains(out, "no signature") ||
		!strings.Contains(out, "Nobody") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if code, _, errs = says(t.Context(), "show", from, "app:3"); code != failed || errs == "" {
		t.Errorf("%d %s", code, errs)
	}
}

func TestShowListsWhoPulledEarlierImagesOfATag(t *testing.T) {
	for name, hasAuditLog := range map[string]bool{"audit log": true, "recent pulls": false} {
		t.Run(name, func(t *testing.T) {
			o, file := origintest.New(), ""
			if hasAuditLog {
				file = "access: {audit: " + t.TempDir() + "/audit.jsonl}"
			}
			earlier := o.PutImage(repo, "1", origintest.Spec{})
			s := running(t, origintest.Serve(t, o).URL, file)
			pull(t, s, "1", earlier)
			o.PutImage(repo, "1", origintest.Spec{Seed: 1})
			succeeds(t, "refresh", "app:1")
			var out string
			if !soon(func() bool {
				out = succeeds(t, "show", "app:1")
				_, pulls, _ := strings.Cut(out, "Pulled by")
				return strings.Contains(pulls, "app@"+earlier.Top.Digest.String())
			}) {
				t.Errorf("want the pull of the earlier image, got:\n%s", out)
			}
		})
	}
}
