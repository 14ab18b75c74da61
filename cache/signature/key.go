package signature

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Key is a Signer with a public key.
type Key struct {
	name   string
	id     string
	public crypto.PublicKey
}

// ParseKey reads a public key in PEM, as cosign.pub has it. name is for messages.
func ParseKey(name string, text []byte) (*Key, error) {
	block, err := onlyKey(text)
	if err != nil {
		return nil, err
	}
	var public crypto.PublicKey
	if block.Type == typeRSA {
		public, err = x509.ParsePKCS1PublicKey(block.Bytes)
	} else {
		public, err = x509.ParsePKIXPublicKey(block.Bytes)
	}
	if err != nil {
		return nil, err
	}
	switch public.(type) {
	case *ecdsa.PublicKey, ed25519.PublicKey, *rsa.PublicKey:
		return &Key{name, content.Sum(block.Bytes).Hex()[:16], public}, nil
	}
	return nil, fmt.Errorf("a key of the type %T cannot sign images", public)
}

const typeKey, typeRSA = "PUBLIC KEY", "RSA PUBLIC KEY"

// onlyKey returns the public key of a file that has nothing else.
func onlyKey(text []byte) (key *pem.Block, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			return nil, errors.New("this is a private key, which only the signer may have. Export the public one: openssl pkey -in FILE -pubout, " +
				"or cosign public-key --key FILE")
		case block.Type == "CERTIFICATE":
			return nil, errors.New("this is a certificate. Extract its public key: openssl x509 -in FILE -noout -pubkey")
		case block.Type != typeKey && block.Type != typeRSA:
			continue
		case key != nil:
			return nil, errors.New("it has more than one key: give each its own file and signer, as in signed_by: [{key_file: a.pub}, {key_file: b.pub}]")
		}
		key = block
	}
	if key == nil {
		return nil, errors.New(`this is not a PEM public key ("BEGIN PUBLIC KEY"): create one with cosign public-key`)
	}
	return key, nil
}

// ID implements Signer.
func (k *Key) ID() string { return k.id }

func (k *Key) String() string { return "the key " + k.name }

// maxSignaturesInBundle is how many are read; cosign writes one. Each costs several hashes of the payload, and a bundle has room for a million.
const maxSignaturesInBundle = 16

// Check implements Signer.
func (k *Key) Check(image content.Digest, s Signature) error {
	if !s.IsBundle() {
		value, err := base64.StdEncoding.DecodeString(s.Annotations[AnnotationValue])
		if err != nil {
			return fmt.Errorf("the signature: %w", err)
		}
		if err := k.verify(s.Data, value); err != nil {
			return err
		}
		return CheckSimple(s.Data, image)
	}
	var bundle struct {
		Envelope struct {
			Type       string `json:"payloadType"`
			Payload    []byte `json:"payload"`
			Signatures [maxSignaturesInBundle]struct {
				Value []byte `json:"sig"`
			} `json:"signatures"`
		} `json:"dsseEnvelope"`
	}
	if err := json.Unmarshal(s.Data, &bundle); err != nil {
		return fmt.Errorf("the signature: %w", err)
	}
	e, err := bundle.Envelope, errors.New("it has no signature of a statement")
	for _, one := range e.Signatures {
		if len(one.Value) == 0 {
			continue
		}
		signed := fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(e.Type), e.Type, len(e.Payload), e.Payload)
		if err = k.verify(signed, one.Value); err == nil {
			return CheckStatement(e.Type, e.Payload, image)
		}
	}
	return err
}

var errOtherKey = errors.New("it was signed with a different key")

// verify checks a value by each hash that cosign takes: since version 2.6, a longer one for longer keys, and Ed25519ph. RSA keys
// in a cloud's key service have a hash and a padding of their own, which their public key does not tell.
func (k *Key) verify(text, value []byte) error {
	short, middle, long, ok := sha256.Sum256(text), sha512.Sum384(text), sha512.Sum512(text), false
	switch public := k.public.(type) {
	case *ecdsa.PublicKey:
		ok = slices.ContainsFunc([][]byte{short[:], middle[:], long[:]}, func(sum []byte) bool { return ecdsa.VerifyASN1(public, sum, value) })
	case ed25519.PublicKey:
		ok = ed25519.Verify(public, text, value) || ed25519.VerifyWithOptions(public, long[:], value, &ed25519.Options{Hash: crypto.SHA512}) == nil
	case *rsa.PublicKey:
		for hash, sum := range map[crypto.Hash][]byte{crypto.SHA256: short[:], crypto.SHA384: middle[:], crypto.SHA512: long[:]} {
			ok = ok || rsa.VerifyPKCS1v15(public, hash, sum, value) == nil || rsa.VerifyPSS(public, hash, sum, value, nil) == nil
		}
	}
	if !ok {
		return errOtherKey
	}
	return nil
}
