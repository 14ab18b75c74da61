package access

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/go-jose/go-jose/v4"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// key is a public key for verifying tokens.
type key struct {
	id     string // "": not given
	method string // the only signature method it may be used for; "": any
	public crypto.PublicKey
}

// fits reports whether k may be the key with ID kid.
func (k key) fits(kid string) bool { return kid == "" || k.id == "" || k.id == kid }

func anyFits(keys []key, kid string) bool {
	return slices.ContainsFunc(keys, func(k key) bool { return k.fits(kid) })
}

// keysOfFile returns a function that returns the current keys of a file.
func keysOfFile(name string, log *zap.Logger) func(context.Context, string) ([]key, error) {
	w := &reloadable[[]key]{files: []string{name}, limit: maxFile, log: log,
		parse: func(texts [][]byte) ([]key, error) { return parseKeys(texts[0]) }}
	return func(context.Context, string) ([]key, error) {
		keys, err := w.get()
		if err != nil {
			return nil, unavailable{fmt.Errorf("the keys in %s cannot be read: %w", name, err)}
		}
		return keys, nil
	}
}

// unavailable marks an error of tidepool or the issuer, not of the client. It is a content.ErrUnavailable.
type unavailable struct{ error }

func (u unavailable) Is(target error) bool { return target == content.ErrUnavailable }
func (u unavailable) Unwrap() error        { return u.error }

// maxKeys is more than any issuer uses at a time.
const maxKeys = 100

// parseKeys parses a JWKS or public keys in PEM. It skips keys for other purposes and of unknown types. It is an error
// if no key is left.
func parseKeys(text []byte) (keys []key, err error) {
	if text, err = textfile.DecodeASCII(text); err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(bytes.TrimSpace(text)); block != nil {
		keys, err = parsePEM(bytes.TrimSpace(text))
	} else {
		keys, err = parseJWKS(text)
	}
	switch {
	case err != nil:
		return nil, err
	case len(keys) == 0:
		return nil, errors.New("it has no key for verifying tokens (RSA of 2048 bits or more, or ECDSA)")
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("it has more than %d keys", maxKeys)
	}
	return keys, nil
}

func parsePEM(text []byte) (keys []key, err error) {
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			return keys, nil
		}
		public, err := publicKeyIn(block)
		if err != nil {
			return nil, fmt.Errorf("it has a %s that is not a public key: %w", block.Type, err)
		}
		if usable(public) {
			keys = append(keys, key{public: public})
		}
	}
}

// publicKeyIn returns the key of a block. A certificate only carries the key, as it does for Kubernetes, so its dates do not count.
func publicKeyIn(block *pem.Block) (crypto.PublicKey, error) {
	if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
		return certificate.PublicKey, nil
	}
	if public, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
		return public, nil
	}
	return x509.ParsePKIXPublicKey(block.Bytes)
}

// minBits is the minimum for RS256 (RFC 7518, section 3.3).
const minBits = 2048

func usable(public crypto.PublicKey) bool {
	switch k := public.(type) {
	case *rsa.PublicKey:
		return k.N.BitLen() >= minBits
	case *ecdsa.PublicKey:
		return true
	}
	return false
}

// publicFields are the parts of a JWK that verification needs. Some issuers get the others wrong, or send them empty.
var publicFields = []string{"kty", "kid", "use", "alg", "n", "e", "crv", "x", "y"}

func parseJWKS(text []byte) (keys []key, err error) {
	var doc struct{ Keys []any }
	if err := json.Unmarshal(text, &doc); err != nil {
		return nil, fmt.Errorf("it is neither a JWKS nor PEM: %w", err)
	}
	for _, entry := range doc.Keys { // one by one, so that a key of an unknown type does not spoil the others
		fields, _ := entry.(map[string]any)
		maps.DeleteFunc(fields, func(name string, _ any) bool { return !slices.Contains(publicFields, name) })
		raw, _ := json.Marshal(fields) // they were JSON
		var k jose.JSONWebKey
		if k.UnmarshalJSON(raw) == nil && (k.Use == "" || k.Use == "sig") && usable(k.Public().Key) {
			keys = append(keys, key{k.KeyID, k.Algorithm, k.Public().Key})
		}
	}
	return keys, nil
}
