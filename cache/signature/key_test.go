package signature

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func must[T any](t *testing.T) func(T, error) T {
	return func(x T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
}

func publicPEM(t *testing.T, key crypto.Signer) []byte {
	t.Helper()
	return pem.EncodeToMemory(&pem.Block{Type: typeKey, Bytes: must[[]byte](t)(x509.MarshalPKIXPublicKey(key.Public()))})
}

// TestKeys checks signatures of each kind of key, with the hashes that cosign 2 and 3 take for it.
func TestKeys(t *testing.T) {
	curve := func(c elliptic.Curve) crypto.Signer {
		return must[*ecdsa.PrivateKey](t)(ecdsa.GenerateKey(c, rand.Reader))
	}
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	image, other := content.Sum([]byte("image")), content.Sum([]byte("other"))
	text := fmt.Appendf(nil, `{"critical":{"image":{"docker-manifest-digest":%q}}}`, image)
	for _, x := range []struct {
		key    crypto.Signer
		hashes []crypto.SignerOpts
	}{
		{curve(elliptic.P256()), []crypto.SignerOpts{crypto.SHA256}},
		{curve(elliptic.P384()), []crypto.SignerOpts{crypto.SHA256, crypto.SHA384}},
		{curve(elliptic.P521()), []crypto.SignerOpts{crypto.SHA256, crypto.SHA512}},
		{edwards, []crypto.SignerOpts{crypto.Hash(0), crypto.SHA512}},
		{must[*rsa.PrivateKey](t)(rsa.GenerateKey(rand.Reader, 2048)), []crypto.SignerOpts{crypto.SHA256, crypto.SHA384, crypto.SHA512,
			&rsa.PSSOptions{Hash: crypto.SHA256}, &rsa.PSSOptions{Hash: crypto.SHA512, SaltLength: rsa.PSSSaltLengthEqualsHash}}},
	} {
		by := must[*Key](t)(ParseKey("a.pub", publicPEM(t, x.key)))
		for _, hash := range x.hashes {
			signed := must[[]byte](t)(crypto.SignMessage(x.key, rand.Reader, text, hash))
			s := Signature{MediaType: TypeSimple, Data: text, Annotations: map[string]string{AnnotationValue: base64.StdEncoding.EncodeToString(signed)}}
			if err := by.Check(image, s); err != nil {
				t.Errorf("%T, %v: %v", x.key, hash, err)
			}
			if by.Check(other, s) == nil {
				t.Errorf("%T, %v: it counts for another image", x.key, hash)
			}
			s.Data = append(text, ' ')
			if by.Check(image, s) == nil {
				t.Errorf("%T, %v: it counts for another text", x.key, hash)
			}
		}
	}
}

// TestKeyFiles checks what users get who give another file than that of one public key.
func TestKeyFiles(t *testing.T) {
	key := must[*rsa.PrivateKey](t)(rsa.GenerateKey(rand.Reader, 2048))
	one, block := string(publicPEM(t, key)), func(kind string, bytes []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: bytes}))
	}
	for name, x := range map[string]struct{ text, want string }{
		"a key":                {one, ""},
		"a key, and a comment": {"release key\n" + one + "until 2030\n", ""},
		"PKCS #1":              {block(typeRSA, x509.MarshalPKCS1PublicKey(&key.PublicKey)), ""},
		"two keys":             {one + one, "more than one key"},
		"a private key":        {block("PRIVATE KEY", nil), "openssl pkey"},
		"one of openssl":       {block("EC PARAMETERS", nil) + block("EC PRIVATE KEY", nil), "openssl pkey"},
		"one of cosign":        {block("ENCRYPTED SIGSTORE PRIVATE KEY", nil), "cosign public-key"},
		"a certificate":        {block("CERTIFICATE", nil), "openssl x509"},
		"nothing":              {"", "not a PEM public key"},
	} {
		if _, err := ParseKey("a.pub", []byte(x.text)); (err == nil) != (x.want == "") || err != nil && !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %v, want %q", name, err, x.want)
		}
	}
}

// FuzzSignatures checks that nothing counts as a signature but what the key has signed, and that any file is a key or an error.
func FuzzSignatures(f *testing.F) {
	key, image := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), content.Sum([]byte("image"))
	der, _ := x509.MarshalPKIXPublicKey(key.Public())
	file := pem.EncodeToMemory(&pem.Block{Type: typeKey, Bytes: der})
	by, err := ParseKey("a.pub", file)
	if err != nil {
		f.Fatal(err)
	}
	simple := fmt.Appendf(nil, `{"critical":{"image":{"docker-manifest-digest":%q}}}`, image)
	statement := fmt.Appendf(nil, `{"predicateType":%q,"subject":[{"digest":{"sha256":%q}}]}`, predicateSigned, image.Hex())
	b64 := base64.StdEncoding.EncodeToString
	value := ed25519.Sign(key, fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(typeStatement), typeStatement, len(statement), statement))
	f.Add(simple, b64(ed25519.Sign(key, simple)))
	f.Add(fmt.Appendf(nil, `{"dsseEnvelope":{"payloadType":%q,"payload":%q,"signatures":[{"sig":%q}]}}`, typeStatement, b64(statement), b64(value)), "")
	f.Add(statement, "=")
	f.Add(file, "")
	f.Fuzz(func(t *testing.T, data []byte, value string) {
		_, _ = ParseKey("a.pub", data)
		_, _ = CheckSimple(data, image), CheckStatement(typeStatement, data, image)
		for _, kind := range []string{TypeSimple, TypeBundlePrefix} {
			s := Signature{MediaType: kind, Data: data, Annotations: map[string]string{AnnotationValue: value}}
			if by.Check(content.Sum(nil), s) == nil || kind == TypeSimple && by.Check(image, s) == nil && !bytes.Equal(data, simple) {
				t.Errorf("it counts as %s", kind)
			}
		}
	})
}

// A bundle may list any number of signatures, and each one costs memory and several hashes of the payload. Only the first few are tried
// (CVE-2024-45395, CVE-2024-29903).
func TestOnlyTheFirstSignaturesOfABundleAreTried(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	by := must[*Key](t)(ParseKey("a.pub", publicPEM(t, key)))
	image := content.Sum([]byte("image"))
	statement := fmt.Appendf(nil, `{"predicateType":%q,"subject":[{"digest":{"sha256":%q}}]}`, predicateSigned, image.Hex())
	value := ed25519.Sign(key, fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(typeStatement), typeStatement, len(statement), statement))
	b64 := base64.StdEncoding.EncodeToString
	for others, wantFound := range map[int]bool{0: true, 15: true, 16: false, 10_000: false} {
		bundle := fmt.Appendf(nil, `{"dsseEnvelope":{"payloadType":%q,"payload":%q,"signatures":[%s{"sig":%q}]}}`,
			typeStatement, b64(statement), strings.Repeat(`{"sig":"AA=="},`, others), b64(value))
		if err := by.Check(image, Signature{MediaType: TypeBundlePrefix, Data: bundle}); (err == nil) != wantFound {
			t.Errorf("after %d other signatures: got %v, want the right one to be found: %t", others, err, wantFound)
		}
	}
}
