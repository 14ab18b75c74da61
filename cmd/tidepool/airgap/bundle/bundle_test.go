package bundle_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestCarry carries images with all that belongs to them from one registry to another.
func TestCarry(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	const app, tool = "docker.io/library/app", "ghcr.io/org/tool"
	img := o.PutImage(app, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Layers: []origintest.Layer{{Size: 100 << 10}, {Size: 1 << 10, Shared: true}}})
	o.PutImage(tool, "2", origintest.Spec{Docker: true, Seed: 7})
	sbom := o.PutArtifact(app, img.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("sbom")))
	of := o.PutArtifact(app, img.Variants[1].Manifest.Descriptor, "application/vnd.dev.sigstore.bundle.v0.3+json", origintest.Bytes([]byte("bundle")))
	o.PutArtifact(app, sbom.Top.Descriptor, "application/vnd.cncf.notary.signature", origintest.Bytes([]byte("signature")))
	signature := origintest.Build(origintest.Spec{Seed: 9})
	tag := "sha256-" + img.Top.Digest.Hex() + ".sig"
	o.Put(app, tag, signature)

	file := filepath.Join(t.TempDir(), "site.tar")
	plan := export(t, o, bundle.Output{File: file}, bundle.Request{}, app+":1", tool+":2")
	if len(plan.LeftOut) > 0 {
		t.Errorf("%v", plan.LeftOut)
	}
	b, err := bundle.Open(file, nil)
	must(t, err)
	defer b.Close()
	if faults := b.Verify(func(int) {}); faults != nil {
		t.Error(faults)
	}

	url := dockerRegistry(t)
	for name, r := range load(t, url, file) {
		if r.Err != nil || r.Unchanged() {
			t.Errorf("%s: %+v", name, r)
		}
	}
	site := registries(t, url, false)
	there, err := warm.ContentsOf(t.Context(), site, nameOf(t, app+":1"), nil)
	must(t, err)
	if there.Image.Digest != img.Top.Digest || len(there.Manifests) != 7 || len(there.Missing) > 0 ||
		len(there.Tags) != 1 || there.Tags[0].Name != tag || there.Tags[0].Digest != signature.Top.Digest {
		t.Errorf("%+v", there)
	}
	if !slices.ContainsFunc(there.Manifests, func(m warm.Manifest) bool { return m.Digest == of.Top.Digest }) {
		t.Error("what refers to one platform is lost")
	}
	for _, blob := range there.Blobs {
		ref := nameOf(t, app+"@"+blob.Digest.String())
		ref.Kind = content.KindBlob
		if _, err := site.Resolve(t.Context(), ref, content.Whole); err != nil {
			t.Error(err)
		}
	}
	for name, r := range load(t, url, file) {
		if !r.Unchanged() {
			t.Errorf("again: %s: %+v", name, r)
		}
	}
}
