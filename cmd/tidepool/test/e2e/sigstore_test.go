//go:build sigstore

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/signaturetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestSignedWithoutKey pulls an image that a workflow has signed, and one that nobody has. $TIDEPOOL_BINARY was built with the tag sigstore.
func TestSignedWithoutKey(t *testing.T) {
	t.Parallel()
	needs(t, "skopeo")
	const issuer, subject = "https://token.actions.githubusercontent.com", "https://github.com/acme/app/.github/workflows/release.yml@refs/tags/v1"
	o, sigstore := origintest.New(), signaturetest.New(t)
	signed := o.PutImage("acme/app", "signed", origintest.Spec{})
	o.PutImage("acme/app", "unsigned", origintest.Spec{Seed: 1})
	s := signaturetest.Signer{Sigstore: sigstore, Issuer: issuer, Subject: subject}.Bundle(signed.Top.Digest, signaturetest.Predicate)
	layer := o.PutBlob("acme/app", origintest.Bytes(s.Data))
	config := o.PutBlob("acme/app", origintest.Bytes([]byte("{}")))
	o.PutManifest("acme/app", "", "application/vnd.oci.image.manifest.v1+json", origintest.Bytes(fmt.Appendf(nil, `{"schemaVersion": 2,
		"mediaType": "application/vnd.oci.image.manifest.v1+json", "artifactType": %q,
		"config": {"mediaType": "application/vnd.oci.empty.v1+json", "digest": %q, "size": 2},
		"layers": [{"mediaType": %[1]q, "digest": %[3]q, "size": %d}],
		"subject": {"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": %q, "size": %d}}`,
		s.MediaType, config.Digest(), layer.Digest(), len(s.Data), signed.Top.Digest, signed.Top.Size)))

	dir := t.TempDir()
	root := mustWrite(t, filepath.Join(dir, "trusted_root.json"), string(sigstore.Root(false)))
	file := mustWrite(t, filepath.Join(dir, "config.yaml"), fmt.Sprintf("upstreams: {ghcr.io: {endpoints: [%q]}}\n"+
		"admit: {sigstore_root_file: %q, rules: [{on: 'ghcr.io/acme/*', signed_by: [{issuer: %q, subject: 'https://github.com/acme/*'}]}]}\n",
		origintest.Serve(t, o).URL, root, issuer))
	pool := serve(t, "--config", file)
	pull := func(tag string) error {
		_, err := try(nil, "skopeo", "--insecure-policy", "copy", "-q", "--src-tls-verify=false", "docker://"+pool.addr+"/ghcr.io/acme/app:"+tag,
			"dir:"+filepath.Join(dir, tag))
		return err
	}
	if err := pull("signed"); err != nil {
		t.Error(err)
	}
	if err := pull("unsigned"); err == nil || !strings.Contains(err.Error(), "not signed by https://github.com/acme/*") {
		t.Errorf("unsigned: %v", err)
	}
}
