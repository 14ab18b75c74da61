package textfile

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

const certificate = "CERTIFICATE"

const howToConvert = "begin each line of PEM in its first column, and convert other formats with openssl x509 -in FILE -out NEW.pem"

// ErrNoCertificate is the error for a file without a readable certificate.
var ErrNoCertificate = errors.New("no certificate in PEM format: " + howToConvert)

// PEM decodes the text of a file of certificates or keys. A binary file, such as PKCS #12, stays as it is.
func PEM(b []byte) []byte {
	if text, err := DecodeASCII(b); err == nil {
		return bytes.ReplaceAll(text, []byte("\ufeff"), nil) // each file of a joined chain may begin with one
	}
	return b
}

// Unread reports the blocks of a file of certificates that Go's packages skip silently.
func Unread(b []byte) error {
	text := PEM(b)
	begun, read := bytes.Count(text, []byte("-----BEGIN")), 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == certificate || !strings.HasSuffix(block.Type, certificate) {
			read++
		}
	}
	if read < begun {
		return fmt.Errorf("%d of %d blocks cannot be read and are ignored: %s", begun-read, begun, howToConvert)
	}
	return nil
}

// Certificates returns all certificates of a file.
func Certificates(text []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(PEM(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certificate {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, cert)
	}
	if len(all) == 0 {
		return nil, ErrNoCertificate
	}
	return all, nil
}

// Authorities returns the system's certificate authorities and those in a file.
func Authorities(file string) (*x509.CertPool, error) {
	text, err := ReadSecret(file)
	if err != nil {
		return nil, err
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool() // a system without certificates of its own
	}
	if !pool.AppendCertsFromPEM(PEM(text)) {
		return nil, fmt.Errorf("%s: %w", file, ErrNoCertificate)
	}
	return pool, nil
}
