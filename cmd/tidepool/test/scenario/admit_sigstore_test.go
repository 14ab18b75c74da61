//go:build sigstore

package scenario

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/signature"
	"github.com/tidepool-oci/tidepool/cache/test/signaturetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	workflows = "https://token.actions.githubusercontent.com"
	release   = "https://github.com/acme/app/.github/workflows/release.yml@refs/tags/v1"
)

// attach puts a signature where cosign does.
func attach(o *origintest.Origin, repo string, image content.Digest, s signature.Signature) {
	layer, config := descOf(s.MediaType, s.Data), []byte("{}")
	o.PutBlob(repo, origintest.Bytes(s.Data))
	o.PutBlob(repo, origintest.Bytes(config))
	if s.IsBundle() {
		o.PutManifest(repo, "", imageType, origintest.Bytes(manifestOf(desc{"artifactType": s.MediaType, "layers": []desc{layer},
			"subject": desc{"mediaType": indexType, "digest": image.String(), "size": 7}})))
		return
	}
	layer["annotations"] = s.Annotations
	o.PutManifest(repo, "sha256-"+image.Hex()+".sig", imageType, origintest.Bytes(manifestOf(desc{
		"config": descOf("application/vnd.oci.image.config.v1+json", config), "layers": []desc{layer}})))
}

// rootFile writes the trusted_root.json of a Sigstore.
func rootFile(t *testing.T, s signaturetest.Sigstore) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "trusted_root.json")
	if err := os.WriteFile(file, s.Root(false), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestImagesSignedWithoutKey checks that only images with a signature of the right workflow are served, wherever the registry has it, and
// that no byte of a layer of another one is fetched.
func TestImagesSignedWithoutKey(t *testing.T) {
	for _, noReferrers := range []bool{false, true} {
		bubble(t, fmt.Sprintf("without the referrers API: %t", noReferrers), func(t *testing.T) {
			o, ours := origintest.New(), signaturetest.New(t)
			o.Behave(origintest.Manners{NoReferrers: noReferrers})
			w := inBubble(t, o, plan{file: "admit: {sigstore_root_file: " + rootFile(t, ours) + ", rules: [{on: 'docker.io/**', signed_by: [{issuer: '" +
				workflows + "', subject: 'https://github.com/acme/*'}]}]}"})
			right := signaturetest.Signer{Sigstore: ours, Issuer: workflows, Subject: release}
			wrong := func(change func(*signaturetest.Signer)) signaturetest.Signer {
				by := right
				change(&by)
				return by
			}
			seed := uint64(0)
			signed := func(by signaturetest.Signer, said func(content.Digest) content.Digest, isBundle bool) (string, *origintest.Image) {
				seed++
				image := o.PutImage(repo, fmt.Sprint(seed), origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: seed})
				s := by.Simple(said(image.Top.Digest))
				if isBundle {
					s = by.Bundle(said(image.Top.Digest), signaturetest.Predicate)
				}
				attach(o, repo, image.Top.Digest, s)
				return fmt.Sprint(seed), image
			}
			itself := func(d content.Digest) content.Digest { return d }
			for _, isBundle := range []bool{true, false} {
				tag, image := signed(right, itself, isBundle)
				w.pulls(tag, image)
				w.get(digestPath(image.Variants[1].Manifest.Digest)).is(t, http.StatusOK)

				for name, x := range map[string]struct {
					by   signaturetest.Signer
					said func(content.Digest) content.Digest
				}{
					"another issuer":    {wrong(func(s *signaturetest.Signer) { s.Issuer = "https://accounts.google.com" }), itself},
					"another subject":   {wrong(func(s *signaturetest.Signer) { s.Subject = strings.Replace(release, "acme", "acme-2", 1) }), itself},
					"another caller":    {wrong(func(s *signaturetest.Signer) { s.Repository = "https://github.com/eve/app" }), itself},
					"another root":      {wrong(func(s *signaturetest.Signer) { s.Sigstore = signaturetest.New(t) }), itself},
					"another digest":    {right, func(content.Digest) content.Digest { return image.Top.Digest }},
					"too late":          {wrong(func(s *signaturetest.Signer) { s.NoTime, s.Late = true, 30*time.Minute }), itself},
					"without log entry": {wrong(func(s *signaturetest.Signer) { s.NoEntry = true }), itself},
				} {
					tag, image := signed(x.by, x.said, isBundle)
					layer := image.Variants[0].Layers[0].Digest
					w.isRefused(t, "not signed by https://github.com/acme/* ("+workflows+")",
						manifestPath(tag), digestPath(image.Top.Digest), blobPath(layer))
					if sent := o.Sent(layer); len(sent) > 0 {
						t.Errorf("%s: the registry has sent %v of a layer", name, sent)
					}
				}
			}
		})
	}
}

// TestSomeImagesNeedSignatures checks the second policy of the manual: unsigned images are refused, or only reported with dry_run.
func TestSomeImagesNeedSignatures(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		key, ours := newSigner(t, "distroless.pub"), signaturetest.New(t)
		o := origintest.New()
		files := []string{"/etc/tidepool/trusted_root.json", rootFile(t, ours), "/etc/tidepool/distroless.pub", key.file}
		w := inBubble(t, o, plan{file: policies(t, files...)[1],
			registries: map[string]string{"ghcr.io": "http://hub.test", "gcr.io": "http://hub.test"}})
		tried := o.PutImage("acme/app", "1", origintest.Spec{})
		o.PutImage("distroless/static", "1", origintest.Spec{Seed: 1})
		w.get(at("ghcr.io/acme/app", "1")).brings(t, tried.Top.Content)
		w.isRefused(t, "not signed by the key distroless.pub", at("gcr.io/distroless/static", "1"))

		w.close()
		w.plan.file = policies(t, append(files, "dry_run: true", "dry_run: false")...)[1]
		w.open()
		w.isRefused(t, "not signed by https://github.com/acme/*", at("ghcr.io/acme/app", "1"))
		signed := o.PutImage("acme/app", "2", origintest.Spec{Seed: 2})
		by := signaturetest.Signer{Sigstore: ours, Issuer: workflows, Subject: release}
		attach(o, "acme/app", signed.Top.Digest, by.Bundle(signed.Top.Digest, signaturetest.Predicate))
		w.get(at("ghcr.io/acme/app", "2")).brings(t, signed.Top.Content)
	})
}
