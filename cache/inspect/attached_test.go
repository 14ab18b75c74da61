package inspect

import (
	"encoding/base64"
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

func TestImageWithSHA512DigestsCanBeRead(t *testing.T) {
	o := origintest.New()
	image := o.PutImage("team/app", "1", origintest.Spec{SHA512: true})
	registries, err := upstream.New([]upstream.Config{{Name: "corp.test", Endpoints: []string{origintest.Serve(t, o).URL}}}, upstream.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer registries.Close()
	got, err := Read(t.Context(), registries, content.Ref{Registry: "corp.test", Repo: "team/app", Kind: content.KindManifest}.At(image.Top.Digest))
	if err != nil || len(got.Platforms) != 1 {
		t.Errorf("got %+v and %v, want one platform", got, err)
	}
}
