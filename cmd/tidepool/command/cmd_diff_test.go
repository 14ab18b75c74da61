package command

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/transfer"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestDiffCommand(t *testing.T) {
	o := origintest.New()
	s := running(t, origintest.Serve(t, o).URL, "tags: [{match: '**', fresh: 0s}]\n")
	dir, from := t.TempDir(), "--from=http://"+s.Addr.String()
	put := func(tag string, seed uint64, sbom string) {
		img := o.PutImage(repo, tag, origintest.Spec{Seed: seed})
		if sbom != "" {
			o.PutArtifact(repo, img.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte(sbom)))
		}
	}
	write := func(name string, args ...string) string {
		t.Helper()
		file := filepath.Join(dir, name)
		if code, _, errs := says(t.Context(), append([]string{"export", from, "-o", file}, args...)...); code != 0 {
			t.Fatal(errs)
		}
		return file
	}
	put("1", 1, `{"spdxVersion":"SPDX-2.3","packages":[{"name":"openssl","versionInfo":"3.0.1"},{"name":"curl","versionInfo":"8"}]}`)
	put("2", 2, "")
	put("3", 3, "")
	old := write("old.tar", "app:1", "app:2", "app:3")
	put("1", 4, `{"spdxVersion":"SPDX-2.3","packages":[{"name":"openssl","versionInfo":"3.0.2"},{"name":"zlib","versionInfo":"1"}]}`)
	put("4", 5, "")
	now := write("new.tar", "app:1", "app:2", "app:4")

	var doc transfer.Differences
	code, out, errs := says(t.Context(), "diff", old, now, "--output", "json")
	if err := json.Unmarshal([]byte(out), &doc); code != 0 || err != nil {
		t.Fatalf("%d %s %v", code, errs, err)
	}
	const app = "docker.io/" + repo
	want := []transfer.PackageChange{
		{Name: "curl", From: "8"},
		{Name: "openssl", From: "3.0.1", To: "3.0.2"},
		{Name: "zlib", To: "1"}}
	if !slices.Equal(doc.New, []string{app + ":4"}) || !slices.Equal(doc.Gone, []string{app + ":3"}) || len(doc.Changed) != 1 ||
		!slices.Equal(doc.Changed[0].Packages, want) || doc.Changed[0].Signatures != "none" {
		t.Errorf("%s", out)
	}
	if code, out, _ = says(t.Context(), "diff", old, old); code != 0 || !strings.Contains(out, "the same images") {
		t.Errorf("%d %s", code, out)
	}
	if code, out, _ = says(t.Context(), "diff", old, now); code != 0 || !strings.Contains(out, "openssl 3.0.2 (was 3.0.1)") {
		t.Errorf("%d %s", code, out)
	}

	delta := write("delta.tar", "app:1", "--since", now) // it has no blob of this image
	if code, out, _ = says(t.Context(), "diff", old, delta); code != 0 || !strings.Contains(out, transfer.NotInFile) {
		t.Errorf("%d %s", code, out)
	}
}
