package inspect

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

func TestUnwrapped(t *testing.T) {
	const doc = `{"bomFormat":"CycloneDX"}`
	statement := `{"_type":"https://in-toto.io/Statement/v1","predicateType":"https://cyclonedx.org/bom","predicate":` + doc + `}`
	envelope := `{"payloadType":"application/vnd.in-toto+json","payload":"` + base64.StdEncoding.EncodeToString([]byte(statement)) + `","signatures":[]}`
	for name, text := range map[string]string{
		"the document itself": doc, "an in-toto statement": statement, "a DSSE envelope": envelope,
		"a Sigstore bundle": `{"mediaType":"application/vnd.dev.sigstore.bundle.v0.3+json","dsseEnvelope":` + envelope + `}`,
	} {
		if got := string(unwrapped([]byte(text))); got != doc {
			t.Errorf("%s: %s", name, got)
		}
	}
	for text, want := range map[string]string{
		"SPDXVersion: SPDX-2.3\n": "SPDXVersion: SPDX-2.3\n", `{"predicate":"SPDXVersion: SPDX-2.3\n"}`: "SPDXVersion: SPDX-2.3\n",
	} {
		if got := string(unwrapped([]byte(text))); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

func read(t *testing.T, o *origintest.Origin, image *origintest.Image) Image {
	t.Helper()
	registries, err := upstream.New([]upstream.Config{{Name: "corp.test", Endpoints: []string{origintest.Serve(t, o).URL}}}, upstream.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer registries.Close()
	got, err := Read(t.Context(), registries, content.Ref{Registry: "corp.test", Repo: "team/app", Kind: content.KindManifest}.At(image.Top.Digest))
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestImageWithSHA512DigestsCanBeRead(t *testing.T) {
	o := origintest.New()
	if got := read(t, o, o.PutImage("team/app", "1", origintest.Spec{SHA512: true})); len(got.Platforms) != 1 {
		t.Errorf("got %+v, want one platform", got)
	}
}

// At a registry without the referrers API, cosign 3 lists a bundle without the annotation that says what it is.
func TestBundlesAreToldApartByTheirManifests(t *testing.T) {
	const bundleType = "application/vnd.dev.sigstore.bundle.v0.3+json"
	for predicate, want := range map[string]string{
		"https://sigstore.dev/cosign/sign/v1": Signature, "https://slsa.dev/provenance/v1": Attestation, "https://spdx.dev/Document": SBOM,
		"https://example.test/custom": Attestation,
	} {
		o := origintest.New()
		o.Behave(origintest.Manners{NoReferrers: true})
		image := o.PutImage("team/app", "1", origintest.Spec{})
		text := fmt.Appendf(nil, `{"schemaVersion":2,"artifactType":%q,"annotations":{%q:%q}}`, bundleType, predicateBundle, predicate)
		o.PutManifest("team/app", "", content.TypeImage, origintest.Bytes(text))
		list := fmt.Appendf(nil, `{"schemaVersion":2,"manifests":[{"mediaType":%q,"artifactType":%q,"digest":%q,"size":%d}]}`,
			content.TypeImage, bundleType, content.Sum(text), len(text))
		o.PutManifest("team/app", "sha256-"+image.Top.Digest.Hex(), content.TypeIndex, origintest.Bytes(list))
		if got := read(t, o, image).Attached; len(got) != 1 || got[0].Kind != want {
			t.Errorf("%s: got %+v, want one %s", predicate, got, want)
		}
	}
}
