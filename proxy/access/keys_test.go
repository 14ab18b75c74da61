package access_test

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

func TestKeyFileFormats(t *testing.T) {
	certificate, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, &ours.PublicKey, ours)
	if err != nil {
		t.Fatal(err)
	}
	set := jwks(map[string]crypto.PublicKey{"one": &ours.PublicKey})
	token := "Bearer " + sign(jwt.SigningMethodRS256, ours, good(nil), nil)
	for name, text := range map[string][]byte{
		"PKCS #1":             pem.EncodeToMemory(&pem.Block{Type: "RSA PUBLIC KEY", Bytes: x509.MarshalPKCS1PublicKey(&ours.PublicKey)}),
		"a comment":           append([]byte("# rotated in March\n"), pemOf(&ours.PublicKey)...),
		"a certificate":       pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		"empty private parts": bytes.ReplaceAll(set, []byte(`"kty"`), []byte(`"d":"","p":"","kty"`)),
	} {
		c := callers(t, access.Issuer{KeysFile: file(t, text)})
		if l, _, err := c.Login(request(token), "corp.test"); err != nil || l.Username != "robot" || c.CheckKeyFiles(t.Context()) != nil {
			t.Errorf("%s: got %q, %v", name, l.Username, err)
		}
	}
}

func TestKeyFileWithoutAUsableKeyFailsTheCheck(t *testing.T) {
	for want, text := range map[string][]byte{
		"neither a JWKS nor PEM": []byte("ssh-rsa AAAA"),
		"no key for verifying":   jwks(nil),
		"not a public key":       pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(ours)}),
	} {
		err := callers(t, access.Issuer{KeysFile: file(t, text)}).CheckKeyFiles(t.Context())
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "access.issuers.prod.keys_file") {
			t.Errorf("got %v, want %q and the configuration key", err, want)
		}
	}
}
