package localca

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// Pair is a certificate and its key in PEM files.
type Pair struct {
	Cert    string    `json:"cert"`
	Key     string    `json:"key"`
	Expires time.Time `json:"expires"`
	Created bool      `json:"created"` // by this call
}

// exists reports whether both files are there. One alone may be of use to somebody, so it is an error.
func (p *Pair) exists() (bool, error) {
	_, noCert := os.Lstat(p.Cert)
	_, noKey := os.Lstat(p.Key)
	switch {
	case noCert == nil && noKey == nil:
		return true, nil
	case errors.Is(noCert, fs.ErrNotExist) && errors.Is(noKey, fs.ErrNotExist):
		return false, nil
	case noCert == nil && errors.Is(noKey, fs.ErrNotExist):
		return false, fmt.Errorf("%s is there without its key %s: put the key back, or move the certificate away", p.Cert, p.Key)
	case noKey == nil && errors.Is(noCert, fs.ErrNotExist):
		return false, fmt.Errorf("%s is there without its certificate %s: put the certificate back, or move the key away", p.Key, p.Cert)
	}
	return false, errors.Join(noCert, noKey)
}

func (p *Pair) read() (cert, key []byte, err error) {
	if cert, err = textfile.Read(p.Cert); err == nil {
		key, err = textfile.Read(p.Key)
	}
	return cert, key, err
}

// signer returns the key of the pair. If there is none, or isNew, it returns a new one, with the text for its file.
func (p *Pair) signer(isNew bool) (key crypto.Signer, text []byte, err error) {
	text, err = textfile.Read(p.Key)
	if !isNew && !errors.Is(err, fs.ErrNotExist) {
		if err == nil {
			key, err = parseKey(text)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("the key %s cannot be kept: %w: replace it with --new-key", p.Key, err)
		}
		return key, nil, nil
	}
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	text, err = x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: text}), err
}

func parseKey(text []byte) (crypto.Signer, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("it is not in PEM")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if key, ok := parsed.(crypto.Signer); ok {
		return key, nil
	}
	return nil, cmp.Or(err, errors.New("it cannot sign"))
}

// write replaces the certificate, and the key unless that is nil.
func (p *Pair) write(cert, key []byte) error {
	p.Created = true
	if key != nil {
		if err := system.ReplaceFile(p.Key, key, 0o600, nil); err != nil {
			return unwritable(err)
		}
	}
	if err := system.ReplaceFile(p.Cert, cert, 0o644, nil); err != nil {
		return unwritable(err)
	}
	return nil
}

func unwritable(err error) error {
	return fmt.Errorf("%w: name a directory that can be written to with --dir", err)
}
