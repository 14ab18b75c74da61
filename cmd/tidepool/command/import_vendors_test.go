package command

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const vendorApp, vendorWeb = "docker.io/library/app", "docker.io/library/web"

var asVendorUser = remote.WithAuth(&authn.Basic{Username: vendorUser, Password: vendorPassword})

// vendorSource has two images with a shared layer, one of them with two referrers. They are also in site.tar in the working directory.
type vendorSource struct {
	origin   *origintest.Origin
	server   *origintest.Server
	app, web *origintest.Image
	names    []string
}

func newVendorSource(t *testing.T) *vendorSource {
	t.Helper()
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Chdir(t.TempDir())
	s := &vendorSource{origin: origintest.New(), names: []string{vendorApp + ":1", vendorWeb + ":1"}}
	s.server = origintest.Serve(t, s.origin)
	base := origintest.LayerVersion(1, 0, 1<<10)
	s.app = origintest.ImageOf(base)
	s.web = origintest.ImageOf(base, origintest.LayerVersion(2, 0, 1<<10))
	s.origin.Put(vendorApp, "1", s.app)
	s.origin.Put(vendorWeb, "1", s.web)
	for _, kind := range []string{"sbom", "signature"} {
		referrer := s.origin.PutArtifact(vendorApp, s.app.Top.Descriptor, "application/vnd.example."+kind, origintest.Bytes([]byte(kind)))
		s.names = append(s.names, vendorApp+"@"+referrer.Top.Digest.String())
	}
	s.export(t, "app:1", "web:1")
	return s
}

func (s *vendorSource) export(t *testing.T, args ...string) {
	t.Helper()
	if code, _, errs := says(t.Context(), append([]string{"export", "--from", s.server.URL, "-o", "site.tar"}, args...)...); code != 0 {
		t.Fatalf("export exited with %d: %s", code, errs)
	}
}

// writeTo pushes everything with go-containerregistry.
func (s *vendorSource) writeTo(t *testing.T, m *vendorRegistry) {
	t.Helper()
	for _, image := range s.names {
		from, err := name.ParseReference(s.server.Addr() + "/" + image)
		must(t, err)
		img, err := remote.Image(from)
		must(t, err)
		if err := remote.Write(m.reference(t, image), img, asVendorUser, remote.WithRetryStatusCodes()); err != nil {
			t.Fatalf("the control cannot push %s, so the model is too strict: %v", image, err)
		}
	}
}

func (m *vendorRegistry) reference(t *testing.T, image string) name.Reference {
	t.Helper()
	ref, err := name.ParseReference(m.Listener.Addr().String() + "/mirror/" + image)
	must(t, err)
	return ref
}

// imports imports site.tar below a prefix, checks the exit code, and returns the output.
func (m *vendorRegistry) imports(t *testing.T, want int, prefix string, flags ...string) string {
	t.Helper()
	args := []string{"import", "site.tar", "--to", m.URL + "/v2/" + prefix, "--docker-config", m.dockerConfig}
	code, out, errs := typed(t, append(args, flags...)...)
	if code != want {
		t.Fatalf("import exited with %d, want %d:\n%s%s", code, want, out, errs)
	}
	return out + errs
}

func TestImportPushesWhateverGoContainerregistryCan(t *testing.T) {
	s := newVendorSource(t)
	for product, v := range vendors {
		t.Run(product, func(t *testing.T) {
			control := v.start(t)
			m := v.start(t)
			for range 2 { // a repetition must succeed too
				s.writeTo(t, control)
				m.imports(t, 0, "mirror")
			}
			if got := m.storedBlobs(); !maps.EqualFunc(got, control.storedBlobs(), bytes.Equal) {
				t.Errorf("the %d imported blobs differ from the control's %d", len(got), len(control.storedBlobs()))
			}
			for _, repo := range []string{vendorApp, vendorWeb} {
				if tag := "/v2/mirror/" + repo + "/manifests/1"; m.digestAt(tag) != control.digestAt(tag) {
					t.Errorf("%s is %q, want %q", tag, m.digestAt(tag), control.digestAt(tag))
				}
			}
			referrers, err := remote.Referrers(m.reference(t, vendorApp).Context().Digest(s.app.Top.Digest.String()), asVendorUser)
			must(t, err)
			if list, err := referrers.IndexManifest(); err != nil || len(list.Manifests) != 2 {
				t.Errorf("want two referrers, got %+v, %v", list, err)
			}
		})
	}
}

func TestImportReportsAMissingRepository(t *testing.T) {
	newVendorSource(t)
	for _, product := range []string{"ECR", "Artifactory"} {
		out := vendors[product].start(t).imports(t, failed, "absent")
		if !strings.Contains(out, "'absent'") || !strings.Contains(out, "create the repository") || strings.Contains(out, "--want") {
			t.Errorf("%s: want the registry's error and its remedy, and no request for another bundle:\n%s", product, out)
		}
	}
}

func TestImportFailsIfAnImmutableTagWouldHaveToMove(t *testing.T) {
	s := newVendorSource(t)
	v := vendors["Nexus"]
	m := v.start(t)
	m.imports(t, 0, "mirror")
	s.origin.PutImage(vendorWeb, "1", origintest.Spec{Seed: 3})
	s.export(t, "app:1", "web:1")
	if out := m.imports(t, partlyDone, "mirror"); !strings.Contains(out, v.immutable) {
		t.Errorf("want the registry's error for the changed image:\n%s", out)
	}
	v.referrers = false
	if out := v.start(t).imports(t, partlyDone, "mirror"); !strings.Contains(out, v.immutable) {
		t.Errorf("want the registry's error for the second referrer, which only a tag can list:\n%s", out)
	}
}

func TestImportStoresNoCorruptLayer(t *testing.T) {
	layer := newVendorSource(t).web.Variants[0].Layers[1].Content.Bytes()
	file, err := os.ReadFile("site.tar")
	must(t, err)
	must(t, os.WriteFile("site.tar", bytes.Replace(file, layer, make([]byte, len(layer)), 1), 0o600))
	for _, product := range []string{"Artifactory", "Quay"} {
		m := vendors[product].start(t)
		if out := m.imports(t, partlyDone, "mirror"); !strings.Contains(out, "--want") {
			t.Errorf("%s: want a request for the corrupt layer:\n%s", product, out)
		}
		for path, blob := range m.storedBlobs() {
			if !strings.HasSuffix(path, content.Sum(blob).String()) {
				t.Errorf("%s has stored wrong bytes at %s", product, path)
			}
		}
	}
}

// deliver exports a signed list, and imports it with --remove.
func (s *vendorSource) deliver(t *testing.T, m *vendorRegistry, images ...string) string {
	t.Helper()
	s.export(t, append([]string{"--list", "plant", "--sign-key", writeSigningKey(t)}, images...)...)
	return m.imports(t, 0, "mirror", "--verify-key", "key", "--remove", "--yes")
}

func writeSigningKey(t *testing.T) (file string) {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	must(t, err)
	must(t, os.WriteFile("key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	return "key"
}

func TestRemoveKeepsListedImagesAvailable(t *testing.T) {
	s := newVendorSource(t)
	index := s.origin.PutImage(vendorApp, "all", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	platform := index.Variants[0].Manifest.Digest
	s.origin.Tag(vendorApp, "amd64", platform)
	for _, product := range []string{"ECR", "Harbor"} {
		m := vendors[product].start(t)
		has := func(d content.Digest) bool { return m.digestAt("/v2/mirror/"+vendorApp+"/manifests/"+d.String()) != "" }
		s.deliver(t, m, "app:1", "app:all", "app:amd64")
		out := s.deliver(t, m, "app@"+s.app.Top.Digest.String(), "app:all")
		if !has(s.app.Top.Digest) || !has(platform) || !strings.Contains(out, "these tags stay") {
			t.Errorf("%s: want the image that is listed by digest, the platform of the listed index, and a warning:\n%s", product, out)
		}
		out = s.deliver(t, m, "web:1")
		if has(s.app.Top.Digest) || has(platform) || strings.Contains(out, "attachments") {
			t.Errorf("%s: want both deleted once no list needs them, and no claim about their attachments:\n%s", product, out)
		}
	}
}

func TestRemoveDeletesOldVersionsThatAMovingTagHadToo(t *testing.T) {
	s := newVendorSource(t)
	for _, product := range []string{"ECR", "zot"} {
		m := vendors[product].start(t)
		digestAt := func(reference string) string {
			return m.digestAt("/v2/mirror/" + vendorApp + "/manifests/" + reference)
		}
		var needed []string // the first version stays on the list by its digest
		for i, version := range []string{"1.1", "1.2", "1.3", "1.4"} {
			image := s.origin.PutImage(vendorApp, version, origintest.Spec{Seed: uint64(100 + i)})
			s.origin.Tag(vendorApp, "latest", image.Top.Digest)
			s.deliver(t, m, append(needed, "app:"+version, "app:latest")...)
			if i == 0 {
				needed = []string{"app@" + image.Top.Digest.String()}
			}
		}
		first := strings.TrimPrefix(needed[0], "app@")
		for reference, want := range map[string]bool{first: true, "1.2": false, "1.3": false, "1.4": true, "latest": true} {
			if exists := digestAt(reference) != ""; exists != want {
				t.Errorf("%s: %s exists: %t, want %t", product, reference, exists, want)
			}
		}
	}
}

func TestRemoveKeepsAListedReferrerOfAnUnlistedImage(t *testing.T) {
	s := newVendorSource(t)
	site := running(t, "http://127.0.0.1:1", "offline: true")
	deliver := func(images ...string) {
		s.export(t, append([]string{"--list", "plant", "--sign-key", writeSigningKey(t)}, images...)...)
		if code, out, errs := typed(t, "import", "site.tar", "--to", "http://"+site.Addr.String(), "--verify-key", "key", "--remove", "--yes"); code != 0 {
			t.Fatalf("import exited with %d:\n%s%s", code, out, errs)
		}
	}
	sbom := s.names[2]
	deliver("app:1")
	deliver(sbom)
	ref, err := name.ParseReference(site.Addr.String() + "/" + sbom)
	must(t, err)
	if _, err := remote.Head(ref); err != nil {
		t.Errorf("the listed SBOM is gone: %v", err)
	}
}

func TestImportTellsANewTagFromOneThatWasPresent(t *testing.T) {
	s := newVendorSource(t)
	s.origin.Tag(vendorWeb, "2", s.web.Top.Digest)
	m := vendors["Harbor"].start(t)
	s.deliver(t, m, "web:1")
	out := s.deliver(t, m, "web:2")
	if !strings.Contains(out, "web:2: imported") || !strings.Contains(out, "cannot delete a tag") {
		t.Errorf("want the new tag imported, and a warning about the old one:\n%s", out)
	}
	if out := m.imports(t, 0, "mirror", "--verify-key", "key"); !strings.Contains(out, "web:2: was already present") {
		t.Errorf("want the tag reported as present:\n%s", out)
	}
}

func TestImportWarnsThatDistribution2KeepsATag(t *testing.T) {
	s := newVendorSource(t)
	s.origin.Tag(vendorWeb, "2", s.web.Top.Digest)
	m := vendor{keepsTags: true, onlyDigests: true}.start(t)
	s.deliver(t, m, "web:1")
	if out := s.deliver(t, m, "web:2"); !strings.Contains(out, "cannot delete a tag") {
		t.Errorf("want a warning about the old tag:\n%s", out)
	}
}

func TestImportExplainsAnInvalidManifest(t *testing.T) {
	s := newVendorSource(t)
	s.origin.PutImage(vendorApp, "all", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	docker := s.origin.PutImage(vendorWeb, "docker", origintest.Spec{Docker: true})
	s.export(t, "--platform", "linux/amd64", "app:all", "web:docker")
	out := vendors["zot"].start(t).imports(t, failed, "mirror")
	if !strings.Contains(out, "export it without --platform") || !strings.Contains(out, "media type "+docker.Top.MediaType) {
		t.Errorf("want advice about the platforms, and the media type:\n%s", out)
	}
}

func TestDryRunAsksOnlyForPull(t *testing.T) {
	newVendorSource(t)
	m := vendors["Quay"].start(t)
	m.imports(t, 0, "mirror", "--dry-run")
	if scopes := strings.Join(m.scopes, " "); !strings.Contains(scopes, ":pull") || strings.Contains(scopes, "push") {
		t.Errorf("the scopes are %s, want only pull", scopes)
	}
}

func TestImportRemovesImagesWithoutTheDeleteScope(t *testing.T) {
	s := newVendorSource(t)
	quay := vendors["Quay"]
	quay.immutable = ""
	m := quay.start(t)
	s.deliver(t, m, "app:1", "web:1")
	out := s.deliver(t, m, "app:1")
	if m.digestAt("/v2/mirror/"+vendorWeb+"/manifests/"+s.web.Top.Digest.String()) != "" {
		t.Errorf("the image that left the list is still there:\n%s", out)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
