package command

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// fetched returns the body of a successful GET.
func fetched(t *testing.T, url string) []byte {
	t.Helper()
	status, body, err := cli.AdminAt(url).AskFor(t.Context(), http.MethodGet, "", nil, cli.MaxInventory)
	if err != nil || status != http.StatusOK {
		t.Errorf("GET %s: %d %.200s, %v; want 200", url, status, body, err)
	}
	return body
}

func pushedTo(t *testing.T, s *server.Server) []backup.Manifest {
	t.Helper()
	var doc backup.Pushed
	if err := json.Unmarshal(fetched(t, "http://"+s.AdminAddr.String()+backup.Path), &doc); err != nil {
		t.Fatal(err)
	}
	return doc.Manifests
}

func TestBackupRestoresEverythingThatWasPushed(t *testing.T) {
	testenv.Slow(t)
	const app, conf = "apps.test/team/app", "access: {open: true}\nupstreams: {apps.test: {type: hosted}, docker.io: {push: true}}"
	o := origintest.New()
	cached := o.PutImage(repo, "cached", origintest.Spec{Seed: 9})
	hub := origintest.Serve(t, o).URL
	s := running(t, hub, conf)
	pull(t, s, "cached", cached)

	image := func(seed uint64) *origintest.Image { return origintest.Build(origintest.Spec{Seed: seed}) }
	attach := func(to origintest.Item, text string) *origintest.Image {
		return origintest.BuildArtifact(to.Descriptor, "application/spdx+json", origintest.Bytes([]byte(text)))
	}
	index, untagged, deleted := origintest.Build(origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}}), image(1), image(2)
	sbom := attach(index.Top, "of the index")
	type push struct {
		repo, tag string
		*origintest.Image
		isReplaced bool
	}
	all := []push{
		{app, "1", index, false}, {app, "latest", image(3), true}, {app, "latest", index, false}, {app, "", untagged, false},
		{app, "", sbom, false}, {app, "", attach(sbom.Top, "of a referrer"), false}, {app, "", attach(untagged.Top, "of an untagged image"), false},
		{app, "", attach(index.Variants[1].Manifest, "of a platform"), false}, {app, "", attach(image(4).Top, "of a missing image"), false},
		{app, "sha256-" + index.Top.Digest.Hex() + ".sig", image(5), false}, {"apps.test/only-digests", "", image(6), false},
		{"docker.io/team/patched", "1", image(7), false},
	}
	for _, p := range append(all, push{app, "deleted", deleted, false}) {
		pushed(t, s, p.repo, p.tag, p.Image)
	}
	file := filepath.Join(t.TempDir(), "backup.tar")
	succeeds(t, "delete", "-y", "--server", s.AdminAddr.String(), app+":deleted")
	before := pushedTo(t, s)
	succeeds(t, "export", "--pushed", "-o", file)
	if after := pushedTo(t, s); !slices.EqualFunc(before, after, func(a, b backup.Manifest) bool { return a.At.Equal(b.At) }) {
		t.Errorf("the backup has changed what retention goes by: %v, want %v", after, before)
	}

	empty := running(t, hub, conf)
	succeeds(t, "import", file, "--server", empty.AdminAddr.String())
	o.When().Status(http.StatusNotFound)
	for _, p := range all {
		base := "http://" + empty.Addr.String() + "/v2/" + p.repo
		wants := map[string]content.Digest{}
		if p.tag != "" && !p.isReplaced {
			wants["/manifests/"+p.tag] = p.Top.Digest
		}
		for _, m := range append(p.Manifests, p.Top) {
			wants["/manifests/"+m.Digest.String()] = m.Digest
		}
		for _, b := range p.Blobs {
			wants["/blobs/"+b.Digest.String()] = b.Digest
		}
		for path, want := range wants {
			if !want.Names(fetched(t, base+path)) {
				t.Errorf("%s%s is not restored as %s", p.repo, path, want)
			}
		}
		if m, _ := content.ReadManifest(p.Top.Content.Bytes()); !m.Subject.IsZero() &&
			!strings.Contains(string(fetched(t, base+"/referrers/"+m.Subject.DigestText)), p.Top.Digest.String()) {
			t.Errorf("%s is not restored as a referrer of %s", p.Top.Digest, m.Subject.DigestText)
		}
	}
	isSame := func(a, b backup.Manifest) bool {
		return a.Ref() == b.Ref() && a.Digest == b.Digest && (a.Tag == "" || a.At.Equal(b.At))
	}
	if restored := pushedTo(t, empty); !slices.EqualFunc(restored, before, isSame) {
		t.Errorf("restored %v, want exactly %v", restored, before)
	}
	if has(t, empty, app, deleted.Top.Digest.String()) || has(t, empty, repo, "cached") {
		t.Error("a deleted or a cached image was restored")
	}
}

// succeeds runs a command line that must exit with 0, and returns its output.
func succeeds(t *testing.T, line ...string) string {
	t.Helper()
	code, out, said := typed(t, line...)
	if code != 0 {
		t.Fatalf("%q: exit code %d, want 0: %s%s", line, code, out, said)
	}
	return out
}
