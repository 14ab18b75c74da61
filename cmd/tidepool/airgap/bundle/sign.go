package bundle

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

var errKey = errors.New("it is not an ed25519 key in PEM format, as written by openssl genpkey -algorithm ed25519")

// ReadPrivateKey reads the key that signs bundles.
func ReadPrivateKey(file string) (ed25519.PrivateKey, error) {
	b, err := readPEM(file)
	if err != nil {
		return nil, err
	}
	key, err := x509.ParsePKCS8PrivateKey(b.Bytes)
	if k, ok := key.(ed25519.PrivateKey); ok && err == nil {
		return k, nil
	}
	if strings.Contains(b.Type, "PUBLIC") {
		return nil, fmt.Errorf("%s: this is the public key; signing needs the private one", file)
	}
	return nil, fmt.Errorf("%s: %w", file, errKey)
}

// ReadPublicKey reads the key that verifies bundles. It also takes it from a file with the private key.
func ReadPublicKey(file string) (ed25519.PublicKey, error) {
	b, err := readPEM(file)
	if err != nil {
		return nil, err
	}
	key, err := x509.ParsePKIXPublicKey(b.Bytes)
	if k, ok := key.(ed25519.PublicKey); ok && err == nil {
		return k, nil
	}
	if k, err := ReadPrivateKey(file); err == nil {
		return k.Public().(ed25519.PublicKey), nil
	}
	return nil, fmt.Errorf("%s: %w", file, errKey)
}

func readPEM(file string) (*pem.Block, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	b, _ := pem.Decode(textfile.PEM(text))
	if b == nil {
		return nil, fmt.Errorf("%s: %w", file, errKey)
	}
	return b, nil
}

const signerForm = "ed25519:"

// signer returns a public key as the list names it.
func signer(k ed25519.PublicKey) string { return signerForm + base64.StdEncoding.EncodeToString(k) }

// PublicKey returns the key that signed the bundle; nil: it is not signed, or the list names none.
func (l *List) PublicKey() ed25519.PublicKey {
	text, ok := strings.CutPrefix(l.Signer, signerForm)
	k, err := base64.StdEncoding.DecodeString(text)
	if !ok || err != nil || len(k) != ed25519.PublicKeySize {
		return nil
	}
	return k
}

// Fingerprint returns the short form of a key that people compare.
func Fingerprint(k ed25519.PublicKey) string {
	sum := sha256.Sum256(k)
	return "SHA256:" + base64.RawStdEncoding.EncodeToString(sum[:])
}

// SignatureError says that a bundle is not signed by a trusted key.
type SignatureError struct{ Why string }

func (e *SignatureError) Error() string { return e.Why }

// checkSignature checks the signature of a list. With trusted keys it must be by one of them.
func checkSignature(l *List, list, signature []byte, trusted []ed25519.PublicKey) error {
	k := l.PublicKey()
	switch {
	case k == nil && len(signature) == 0 && l.Signer == "":
		if len(trusted) > 0 {
			return &SignatureError{"it is not signed"}
		}
		return nil
	case k == nil || len(signature) == 0 || !ed25519.Verify(k, list, signature):
		return &SignatureError{"its signature is invalid: the table of contents was changed after it was signed"}
	case len(trusted) == 0:
		return nil
	}
	for _, t := range trusted {
		if t.Equal(k) {
			return nil
		}
	}
	return &SignatureError{"it is signed by another key, " + Fingerprint(k)}
}
