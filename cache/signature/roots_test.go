//go:build sigstore

package signature_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sigstore/sigstore-go/pkg/testing/data"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/signature"
	"github.com/tidepool-oci/tidepool/cache/test/signaturetest"
)

const (
	github  = "https://token.actions.githubusercontent.com"
	release = "https://github.com/acme/app/.github/workflows/release.yml@refs/tags/v1"

	// A certificate is valid for ten minutes. The virtual log's key expires after an hour, which would fail with another error.
	afterCertificate = 30 * time.Minute
)

// identity returns the signer with a subject of GitHub's.
func identity(t *testing.T, subject string, root []byte) *signature.Identity {
	t.Helper()
	roots, err := signature.ParseRoots(root)
	if err != nil {
		t.Fatal(err)
	}
	by, err := signature.NewIdentity(github, subject, roots)
	if err != nil {
		t.Fatal(err)
	}
	return by
}

// TestIdentity checks both kinds of signatures: right ones, and each way in which one can be wrong.
func TestIdentity(t *testing.T) {
	ours, image, other := signaturetest.New(t), content.Sum([]byte("image")), content.Sum([]byte("other"))
	by := identity(t, "https://github.com/acme/*", ours.Root(false))
	for name, x := range map[string]struct {
		signer signaturetest.Signer
		want   string // "": it is right
	}{
		"right":                       {signaturetest.Signer{}, ""},
		"without a time stamp":        {signaturetest.Signer{NoTime: true}, "simple"}, // where the log signs its time
		"another issuer":              {signaturetest.Signer{Issuer: "https://accounts.google.com"}, "issuer"},
		"another subject":             {signaturetest.Signer{Subject: strings.Replace(release, "acme", "acme-2", 1)}, "SAN"},
		"called by a stranger":        {signaturetest.Signer{Repository: "https://github.com/eve/app"}, "for the repository"},
		"of no repository":            {signaturetest.Signer{NoRepository: true}, "for the repository"},
		"another Sigstore":            {signaturetest.Signer{Sigstore: signaturetest.New(t)}, "log"},
		"without an entry":            {signaturetest.Signer{NoEntry: true}, "not enough verified log entries"},
		"after the certificate":       {signaturetest.Signer{Late: afterCertificate}, "outside certificate validity"},
		"with neither entry nor time": {signaturetest.Signer{NoEntry: true, NoTime: true}, "not enough verified log entries"},
	} {
		t.Run(name, func(t *testing.T) {
			if x.signer.Sigstore == (signaturetest.Sigstore{}) {
				x.signer.Sigstore = ours
			}
			if x.signer.Issuer == "" {
				x.signer.Issuer = github
			}
			if x.signer.Subject == "" {
				x.signer.Subject = release
			}
			for kind, s := range map[string]signature.Signature{"bundle": x.signer.Bundle(image, signaturetest.Predicate), "simple": x.signer.Simple(image)} {
				err := by.Check(image, s)
				if x.want == "" || x.want == kind {
					if err != nil {
						t.Errorf("%s: %v", kind, err)
					}
				} else if err == nil || !strings.Contains(err.Error(), x.want) && x.want != "simple" {
					t.Errorf("%s: %v, want %q", kind, err, x.want)
				}
				if by.Check(other, s) == nil {
					t.Errorf("%s: it counts for another image too", kind)
				}
			}
		})
	}
	right := signaturetest.Signer{Sigstore: ours, Issuer: github, Subject: release}
	if err := by.Check(image, right.Bundle(image, "https://spdx.dev/Document")); err == nil || !strings.Contains(err.Error(), "not a signature") {
		t.Errorf("an SBOM approves the image: %v", err)
	}
	err := identity(t, "https://github.com/acme/*", ours.Root(true)).Check(image, right.Simple(image))
	if err == nil || !strings.Contains(err.Error(), "certificate timestamp") {
		t.Errorf("the certificate is in no log: %v", err)
	}
}

// TestPublicSigstore checks a signature of the public Sigstore by its root, with the proofs of all its logs. It is one of a package.
func TestPublicSigstore(t *testing.T) {
	root, err := data.TrustedRoot(t, "public-good.json").MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	text, err := data.Bundle(t, "sigstore.js@2.0.0-provenance.sigstore.json").MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	digest, err := content.ParseDigest("sha512:46d4e2f74c4877316640000a6fdf8a8b59f1e0847667973e9859f774dd31b8f1" +
		"e0937813b777fb66a2ac67d50540fe34640966eee9fc2ccca387082b4c85cd3c")
	if err != nil {
		t.Fatal(err)
	}
	for subject, want := range map[string]string{
		"https://github.com/sigstore/*": `not a signature but "https://slsa.dev/provenance/v1"`,
		"https://github.com/acme/*":     "SAN",
	} {
		err := identity(t, subject, root).Check(digest, signature.Signature{MediaType: signature.TypeBundlePrefix + ".v0.3+json", Data: text})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", subject, err, want)
		}
	}
}

// TestIdentityOfAPerson checks a certificate without a repository, with an entry of Rekor 2.
func TestIdentityOfAPerson(t *testing.T) {
	ours, image := signaturetest.New(t), content.Sum([]byte("image"))
	ann := signaturetest.Signer{Sigstore: ours, Issuer: "https://accounts.google.com", Subject: "ann@acme.com"}
	roots, err := signature.ParseRoots(ours.Root(false))
	if err != nil {
		t.Fatal(err)
	}
	by, err := signature.NewIdentity(ann.Issuer, "*@acme.com", roots)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(by.Check(image, ann.Bundle(image, signaturetest.Predicate)), by.Check(image, ann.Simple(image))); err != nil {
		t.Error(err)
	}
}

// FuzzCertificates checks that nothing that is made of a signature counts for another image.
func FuzzCertificates(f *testing.F) {
	ours, image := signaturetest.New(f), content.Sum([]byte("image"))
	roots, err := signature.ParseRoots(ours.Root(false))
	if err != nil {
		f.Fatal(err)
	}
	by, _ := signature.NewIdentity(github, release, roots)
	signer := signaturetest.Signer{Sigstore: ours, Issuer: github, Subject: release}
	for _, s := range []signature.Signature{signer.Bundle(image, signaturetest.Predicate), signer.Simple(image)} {
		annotations, _ := json.Marshal(s.Annotations)
		f.Add(s.MediaType, s.Data, annotations)
	}
	f.Fuzz(func(t *testing.T, kind string, data, annotations []byte) {
		s := signature.Signature{MediaType: kind, Data: data}
		_ = json.Unmarshal(annotations, &s.Annotations)
		if by.Check(content.Sum(nil), s) == nil {
			t.Error("it counts")
		}
	})
}
