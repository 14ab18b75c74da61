package e2e

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// signatureClaim is what both kinds of signature sign: their type, the image's name and its digest.
const signatureClaim = `{"critical": {"type": %q, "identity": {"docker-reference": %q}, "image": {"docker-manifest-digest": %q}}, "optional": {}}`

func TestAdviceForSignedImages(t *testing.T) {
	if !inAdviceNetwork(t, "podman", "gpg") {
		return
	}
	const unsigned = "no signature exists"
	t.Run("sigstore", func(t *testing.T) {
		h := newAdviceHost(t, "https", "")
		name, img := h.publish("ghcr.io")
		digest := img.Variants[0].Manifest.Digest
		keys := newGate(t)
		claim := origintest.Bytes(fmt.Appendf(nil, signatureClaim, "cosign container image signature", name, digest))
		sum := sha256.Sum256(claim.Bytes())
		signature, err := ecdsa.SignASN1(rand.Reader, keys.key, sum[:])
		must(t, err)
		const manifestType = "application/vnd.oci.image.manifest.v1+json"
		config := img.Variants[0].Config
		h.upstream.PutBlob("team/app1", claim)
		h.upstream.PutManifest("team/app1", "sha256-"+digest.Hex()+".sig", manifestType, origintest.Bytes(fmt.Appendf(nil,
			`{"schemaVersion": 2, "mediaType": %q, "config": {"mediaType": %q, "digest": %q, "size": %d}, "layers": [{"digest": %q, "size": %d,
			"mediaType": "application/vnd.dev.cosign.simplesigning.v1+json", "annotations": {"dev.cosignproject.cosign/signature": %q}}]}`,
			manifestType, config.MediaType, config.Digest, config.Size, claim.Digest(), claim.Size(), base64.StdEncoding.EncodeToString(signature))))
		h.write("etc/containers/policy.json", fmt.Sprintf(`{"default": [{"type": "sigstoreSigned", "keyPath": %q}]}`, keys.file("sa.pub")))
		const entry = "docker:\n  %s:\n    use-sigstore-attachments: true\n"
		h.write("etc/containers/registries.d/team.yaml", fmt.Sprintf(entry, "ghcr.io/team"))

		h.sh(h.installer("podman"), true, "the signatures of ghcr.io may not be found")
		h.sh(h.installer("podman")+" -s -- --undo", true, "")
		mirrored := h.advice("tidepool setup podman --write"+h.flags, `repeat its entry .* under the name (\S+)`)
		h.sh("podman pull -q "+name, false, unsigned)
		h.write("etc/containers/registries.d/mirror.yaml", fmt.Sprintf(entry, mirrored))
		h.sh("tidepool setup podman --check", true, "")
		// Debian 12's Podman finds the signature, but was built without the code that verifies it.
		h.staysOffRegistry("podman pull -q "+name+" 2>error || { cat error; grep -q 'sigstore disabled' error; }", true, "")
	})
	t.Run("GPG", func(t *testing.T) {
		h := newAdviceHost(t, "http", "")
		name, img := h.publish("ghcr.io")
		digest := img.Variants[0].Manifest.Digest
		dir := "lookaside/team/app1@sha256=" + digest.Hex()
		h.write(dir+"/claim", fmt.Sprintf(signatureClaim, "atomic container signature", name, digest))
		h.sh(`export GNUPGHOME=/run; trap 'gpgconf --kill gpg-agent' EXIT; gpg --batch --passphrase '' --quick-gen-key signer rsa2048 &&
			gpg --export >key.gpg && cd `+dir+` && gpg --output signature-1 --sign claim`, true, "")
		h.write("etc/containers/policy.json", `{"default": [{"type": "signedBy", "keyType": "GPGKeys", "keyPath": "`+h.root+`/key.gpg"}]}`)
		const entry = "docker:\n  %s:\n    lookaside: file://%s/lookaside\n"
		h.write("etc/containers/registries.d/team.yaml", fmt.Sprintf(entry, "ghcr.io", h.root))
		pull := "unshare --pid --fork --mount-proc podman pull -q " + name // which ends the gpg-agent that Podman leaves behind

		h.sh("tidepool setup podman --write"+h.flags, true, "the GPG signatures of ghcr.io will not be found")
		h.sh(pull, false, unsigned)
		host := strings.Replace(h.url, "http://"+gateway, "ghcr.corp", 1)
		h.write("etc/containers/registries.conf.d/signed.conf", fmt.Sprintf("[[registry]]\nprefix = 'ghcr.io'\nlocation = %q\ninsecure = true\n", host))
		h.write("etc/containers/registries.d/mirror.yaml", fmt.Sprintf(entry, host, h.root))
		h.sh("tidepool setup podman --write --registry docker.io"+h.flags+" && tidepool setup podman --check", true, "")
		h.staysOffRegistry(pull, true, "")
	})
}
