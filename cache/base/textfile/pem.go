package textfile

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
)

const certificate = "CERTIFICATE"

// PEM turns a file of certificates or keys into PEM as Go's packages read it. It decodes the text, takes indentation away,
// parts what was joined from several files (cat a.pem b.pem), turns OpenSSL's TRUSTED CERTIFICATE blocks into plain ones, and a
// certificate in DER into PEM. What it does not know, as PKCS #12, stays as it is.
func PEM(b []byte) []byte {
	if der, err := x509.ParseCertificates(b); err == nil && len(der) > 0 {
		var out []byte
		for _, c := range der {
			out = append(out, pem.EncodeToMemory(&pem.Block{Type: certificate, Bytes: c.Raw})...)
		}
		return out
	}
	text, err := DecodeASCII(b)
	if err != nil || !bytes.Contains(text, []byte("-----BEGIN")) {
		return b
	}
	text = bytes.ReplaceAll(text, []byte("\ufeff"), nil)                                  // that of the second file
	text = bytes.ReplaceAll(text, []byte("----------BEGIN"), []byte("-----\n-----BEGIN")) // the first had no line end
	var out []byte
	for line := range bytes.Lines(text) {
		out = append(append(out, bytes.TrimSpace(line)...), '\n')
	}
	return plainCertificates(out)
}

// plainCertificates replaces the blocks that only OpenSSL has.
func plainCertificates(text []byte) []byte {
	if !bytes.Contains(text, []byte("BEGIN TRUSTED CERTIFICATE")) && !bytes.Contains(text, []byte("BEGIN X509 CERTIFICATE")) {
		return text
	}
	var out []byte
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			return append(out, text...)
		}
		if block.Type == "TRUSTED CERTIFICATE" || block.Type == "X509 CERTIFICATE" {
			var cert asn1.RawValue // what follows it says what OpenSSL trusts it for
			if _, err := asn1.Unmarshal(block.Bytes, &cert); err == nil {
				block = &pem.Block{Type: certificate, Bytes: cert.FullBytes}
			}
		}
		out, text = append(out, pem.EncodeToMemory(block)...), rest
	}
}

// Unread says which blocks of a file of authorities cannot be read. Go's packages pass over them without a word.
func Unread(b []byte) error {
	text := PEM(b)
	begun, whole := bytes.Count(text, []byte("-----BEGIN")), 0
	var faults []error
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			break
		}
		whole++
		if _, err := x509.ParseCertificate(block.Bytes); err != nil && block.Type == certificate {
			faults = append(faults, fmt.Errorf("a certificate cannot be read and is not trusted: %w", err))
		}
	}
	if whole < begun {
		faults = append(faults, fmt.Errorf("%d of %d blocks are corrupt and are not trusted", begun-whole, begun))
	}
	return errors.Join(faults...)
}

// Certificates returns all certificates of a file.
func Certificates(text []byte) (all []*x509.Certificate, err error) {
	for text = PEM(text); ; {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			break
		}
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
		return nil, errors.New("there is no certificate in it (PEM)")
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
		return nil, fmt.Errorf("%s: no certificate in it (want PEM)", file)
	}
	return pool, nil
}
