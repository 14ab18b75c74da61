package command

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/transfer"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestCarry exports images from a running tidepool and imports them into another registry.
func TestCarry(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	o := origintest.New()
	img := o.PutImage(repo, "1.0.0", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	o.PutImage(repo, "1.1.0", origintest.Spec{Seed: 1})
	o.PutArtifact(repo, img.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("sbom")))
	s := running(t, origintest.Serve(t, o).URL, "missing: 0s\n")
	from, file := "http://"+s.Addr.String(), filepath.Join(t.TempDir(), "site.tar")

	code, out, errs := says(t.Context(), "export", "--from", from, "-o", file, "app:^1.0", "--newest", "2", "app:none", "--output", "json")
	var doc transfer.Exported
	if err := json.Unmarshal([]byte(out), &doc); code != partlyDone || err != nil || doc.Images != 2 || len(doc.LeftOut) != 1 || doc.Schema != 1 {
		t.Fatalf("%d %s %s", code, out, errs)
	}
	code, out, errs = says(t.Context(), "verify", file)
	if code != 0 || !strings.Contains(out, "docker.io/library/app:1.0.0@"+img.Top.Digest.String()) || !strings.Contains(out, "signed by: nobody") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	inventory, update := filepath.Join(t.TempDir(), "site.txt"), filepath.Join(t.TempDir(), "update.tar")
	if code, _, errs := says(t.Context(), "pin", "app:1.0.0"); code != 0 {
		t.Error(errs)
	}
	if code, _, errs := says(t.Context(), "inventory", "-o", inventory); code != 0 {
		t.Errorf("%d %s", code, errs)
	}
	code, out, errs = says(t.Context(), "export", "--from", from, "-o", update, "app:1.0.0", "--have", inventory, "--output", "json")
	if err := json.Unmarshal([]byte(out), &doc); code != 0 || err != nil || doc.Objects != 4 {
		t.Errorf("want only the index and its manifests, and that of the SBOM: %d %s %s", code, out, errs)
	}
	to := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer to.Close()
	code, out, errs = says(t.Context(), "import", file, "--to", to.URL)
	if code != 0 || !strings.HasPrefix(out, "2 images: 2 imported") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	resp, err := http.Get(to.URL + "/v2/docker.io/library/app/manifests/1.0.0")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got := resp.Header.Get("Docker-Content-Digest"); got != img.Top.Digest.String() {
		t.Errorf("%s %s", resp.Status, got)
	}
}

// TestExportFromAnother exports images of a registry that only the tidepool that is asked knows.
func TestExportFromAnother(t *testing.T) {
	o := origintest.New()
	o.PutImage("team/app", "1", origintest.Spec{})
	url := origintest.Serve(t, o).URL
	s := running(t, url, "upstreams: {registry.other: {endpoints: ['"+url+"']}}\n")
	file := filepath.Join(t.TempDir(), "site.tar")
	code, out, errs := says(t.Context(), "export", "--from", "http://"+s.Addr.String(), "-o", file, "registry.other/team/app:1")
	if code != 0 || !strings.Contains(out, "1 image") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	code, _, errs = typed(t, "export", "--from", "http://"+s.Addr.String(), "-o", file, "registry.none/team/app:1")
	if code == 0 || !strings.Contains(errs, "is not an upstream of this tidepool") {
		t.Errorf("%d %s", code, errs)
	}
}

// TestCarryByTLS exports and imports on a server whose certificate is not for this machine's own address.
func TestCarryByTLS(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	dir := t.TempDir()
	ca, err := origintest.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(time.Now().Add(time.Hour), "registry.corp")
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string]*pem.Block{"cert": {Type: "CERTIFICATE", Bytes: pair.Certificate[0]}, "key": {Type: "PRIVATE KEY", Bytes: key}} {
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	o := origintest.New()
	o.PutImage(repo, "1", origintest.Spec{})
	tls := fmt.Sprintf("access: {open: true, tls_cert: %q, tls_key: %q}\nupstreams: {docker.io: {push: true}}\n", filepath.Join(dir, "cert"), filepath.Join(dir, "key"))
	s := running(t, origintest.Serve(t, o).URL, tls)
	conf, file := filepath.Join(dir, "config.yaml"), filepath.Join(dir, "site.tar")
	if err := os.WriteFile(conf, fmt.Appendf(nil, "%slisten: %s\nadmin: %s\n", tls, s.Addr, s.AdminAddr), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range [][]string{{"export", "--config", conf, "-o", file, "app:1"}, {"import", "--config", conf, file}} {
		if code, out, errs := says(t.Context(), line...); code != 0 || !strings.Contains(out, "1 image") {
			t.Errorf("%v: %d %s %s", line, code, out, errs)
		}
	}
}

// TestImportOfLocalBuild says how an image that docker has named after Docker Hub gets into a registry of tidepool's own.
func TestImportOfLocalBuild(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	dir := t.TempDir()
	for name, text := range map[string]string{"c": `{"rootfs":{"diff_ids":[]}}`, "manifest.json": `[{"Config":"c","RepoTags":["app:1"],"Layers":[]}]`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(t.TempDir(), "config.yaml")
	const hosted = "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n"
	s := running(t, origintest.Serve(t, origintest.New()).URL, hosted)
	if err := os.WriteFile(file, fmt.Appendf(nil, "%slisten: %s\nadmin: %s\n", hosted, s.Addr, s.AdminAddr), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := typed(t, "import", "--config", file, dir); code != failed || !strings.Contains(errs, "--registry apps.test imports") {
		t.Errorf("%d %s", code, errs)
	}
	if code, out, errs := typed(t, "import", "--config", file, dir, "--registry", "apps.test"); code != 0 || !strings.Contains(out, "1 image: 1 imported") {
		t.Errorf("%d %s %s", code, out, errs)
	}
}

func TestImportReportsThatDockerSaveReplacesAnotherPlatform(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	site := running(t, origintest.Serve(t, origintest.New()).URL, "offline: true\n")
	for i, step := range []struct{ architecture, variant, dropped string }{
		{"amd64", "", ""}, {"amd64", "", ""}, {"arm64", "v8", "linux/amd64"}, {"arm64", "", ""},
	} {
		archive := directoryWith(t, map[string]string{
			"manifest.json": `[{"Config":"c","RepoTags":["app:1"],"Layers":[]}]`,
			"c": fmt.Sprintf(`{"os":"linux","architecture":%q,"variant":%q,"author":"%d","rootfs":{"diff_ids":[]}}`,
				step.architecture, step.variant, i),
		})
		code, out, errs := typed(t, "import", "--to", "http://"+site.Addr.String(), archive)
		if warns := strings.Contains(out+errs, "it has no "+step.dropped); code != 0 || warns != (step.dropped != "") {
			t.Errorf("import %d: got exit code %d and %s%s, want the dropped platform %q", i, code, out, errs, step.dropped)
		}
	}
}

func TestCarryMisasked(t *testing.T) {
	device := filepath.Join(t.TempDir(), "device") // a link, so that a bug replaces only that
	if err := os.Symlink(os.DevNull, device); err != nil {
		t.Fatal(err)
	}
	for _, line := range [][]string{
		{"export", "-o", device, "app:1"},
		{"export"}, {"export", "app:1"}, {"export", "-o", "x.tar"}, {"export", "-o", "x.tar", "app:1", "--part-size", "7"},
		{"export", "-o", "x.tar", "app:1", "--platform", "amd64"}, {"export", "-o", "x.tar", "app:1", "--sign-key", "/nowhere"},
		{"export", "-o", "x.tar", "app:1", "--from", "http://"}, {"export", "-o", t.TempDir(), "app:1"}, {"verify", "x.tar", "--verify-key", "/nowhere"},
	} {
		if code, _, errs := says(t.Context(), line...); code != misused || errs == "" {
			t.Errorf("%v: %d %s", line, code, errs)
		}
	}
	if code, _, errs := says(t.Context(), "import", "/nowhere/site.tar"); code != failed || !strings.Contains(errs, "/nowhere/site.tar") {
		t.Errorf("%d %s", code, errs)
	}
}

// TestImportHere imports into the tidepool that the configuration names, which has no connection. If it has too little room,
// that is said before the first byte.
func TestImportHere(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	o := origintest.New()
	img := o.PutImage("docker.io/"+repo, "1", origintest.Spec{})
	file := filepath.Join(t.TempDir(), "site.tar")
	if code, _, errs := says(t.Context(), "export", "--from", origintest.Serve(t, o).URL, "-o", file, "app:1"); code != 0 {
		t.Fatal(errs)
	}
	s := running(t, origintest.Dead(t), "offline: true\n")
	t.Setenv("TIDEPOOL_LISTEN", s.Addr.String())

	full := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"schema":1,"disk":{"budget_bytes":1000,"pinned_bytes":900}}`)
	}))
	defer full.Close()
	t.Setenv("TIDEPOOL_ADMIN", strings.TrimPrefix(full.URL, "http://"))
	if code, _, errs := says(t.Context(), "import", file); code != failed || !strings.Contains(errs, "room for 100 B more") {
		t.Errorf("%d %s", code, errs)
	}
	t.Setenv("TIDEPOOL_ADMIN", s.AdminAddr.String())
	if code, out, errs := says(t.Context(), "import", file); code != 0 || !strings.HasPrefix(out, "1 image: 1 imported") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	pull(t, s, "1", img)
}

// TestImportOfUnknownRegistry imports the other images, and says why one is refused.
func TestImportOfUnknownRegistry(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Chdir(t.TempDir())
	o := origintest.New()
	o.PutImage("docker.io/"+repo, "1", origintest.Spec{})
	o.PutImage("unknown.corp/"+repo, "1", origintest.Spec{Seed: 1})
	if code, _, errs := says(t.Context(), "export", "--from", origintest.Serve(t, o).URL, "-o", "site.tar", "app:1", "unknown.corp/"+repo+":1"); code != 0 {
		t.Fatal(errs)
	}
	s := running(t, origintest.Serve(t, origintest.New()).URL, "upstreams: {docker.io: {push: true}}\n")
	t.Setenv("TIDEPOOL_LISTEN", s.Addr.String())
	t.Setenv("TIDEPOOL_ADMIN", s.AdminAddr.String())
	code, out, errs := says(t.Context(), "import", "site.tar", "--output", "json")
	if code != partlyDone || !strings.Contains(out, "is not an upstream of this tidepool") || !strings.Contains(out, "switch tidepool offline while you import") {
		t.Errorf("%d %s %s", code, out, errs)
	}
}

// TestSigned imports only what is signed by a trusted key. If a byte is wrong, nothing changes, or with --keep-going only the
// image that has it is left out.
func TestSigned(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Chdir(t.TempDir())
	o := origintest.New()
	o.PutImage("docker.io/"+repo, "1", origintest.Spec{})
	bad := o.PutImage("docker.io/"+repo, "2", origintest.Spec{Seed: 1, Layers: []origintest.Layer{{Size: 10 << 10}}})
	from := origintest.Serve(t, o).URL
	for _, name := range []string{"ours", "theirs"} {
		_, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		private, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if code, _, errs := says(t.Context(), "export", "--from", from, "-o", "site.tar", "--sign-key", "ours", "app:1", "app:2"); code != 0 {
		t.Fatal(errs)
	}
	var changes atomic.Int64
	h := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	to := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			changes.Add(1)
		}
		h.ServeHTTP(w, r)
	}))
	defer to.Close()
	refused := func(say string, args ...string) {
		t.Helper()
		code, _, errs := says(t.Context(), append([]string{"import", "--to", to.URL, "site.tar"}, args...)...)
		if code != failed || !strings.Contains(errs, say) || !strings.Contains(errs, "nothing was imported") || changes.Load() != 0 {
			t.Errorf("%v: %d %s; %d changes", args, code, errs, changes.Load())
		}
	}
	refused("another key", "--verify-key", "theirs")
	file, err := os.ReadFile("site.tar")
	if err != nil {
		t.Fatal(err)
	}
	layer := bad.Variants[0].Layers[0].Content.Bytes()
	if err := os.WriteFile("site.tar", bytes.Replace(file, layer, make([]byte, len(layer)), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	refused("is corrupt", "--verify-key", "ours")
	code, out, errs := says(t.Context(), "import", "--to", to.URL, "site.tar", "--verify-key", "ours", "--keep-going")
	if code != partlyDone || !strings.Contains(out, "1 imported") || changes.Load() == 0 {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if code, out, errs := says(t.Context(), "export", "--from", from, "-o", "rest.tar", "--want", "want.txt", "--output", "json"); code != 0 || !strings.Contains(out, `"objects": 3,`) {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if code, out, errs := says(t.Context(), "import", "--to", to.URL, "rest.tar"); code != 0 || !strings.Contains(out, "1 imported") {
		t.Errorf("%d %s %s", code, out, errs)
	}
}
