package textfile_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

func TestDecode(t *testing.T) {
	for saved, want := range map[string]string{
		"":                      "",
		"a\r\nb\rc\n":           "a\nb\nc\n",
		"\ufeffé":               "é",
		"\xff\xfea\x00\xe9\x00": "aé",
		"\xfe\xff\x00a\x00\xe9": "aé",
	} {
		if got, err := textfile.Decode([]byte(saved)); err != nil || string(got) != want {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
	for saved, want := range map[string]string{
		"a\r\nb\rc\xe9":                 "line 3: not UTF-8",
		"\ufeff\x81":                    "line 1: not UTF-8",
		"abc\n\x00d":                    "line 2: this is not a text file",
		"a\x00b\x00":                    "save it as UTF-8", // UTF-16 without a byte order mark
		"\xff\xfe\x00\x00a\x00\x00\x00": "save it as UTF-8", // UTF-32
	} {
		if got, err := textfile.Decode([]byte(saved)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
	var large *textfile.TooLarge
	if _, err := textfile.ReadAll(strings.NewReader("12345"), 4); !errors.As(err, &large) || large.Most != 4 {
		t.Errorf("%v", err)
	}
}

func TestDecodeASCII(t *testing.T) {
	if got, err := textfile.DecodeASCII([]byte("a # caf\xe9\r\nb")); err != nil || string(got) != "a # caf\uFFFD\nb" {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := textfile.DecodeASCII([]byte("\x89PNG\x00")); err == nil {
		t.Errorf("%q", got)
	}
}

func TestSecret(t *testing.T) {
	for _, saved := range []string{"pässword", "pässword\n", "pässword\n\n", "pässword\r\n", "\ufeffpässword\r\n", "\xff\xfep\x00\xe4\x00s\x00s\x00w\x00o\x00r\x00d\x00\r\x00\n\x00"} {
		if got := textfile.Secret([]byte(saved)); got != "pässword" {
			t.Errorf("%q: %q", saved, got)
		}
	}
	if got := textfile.Secret([]byte("p\xe4ss\n")); got != "p\xe4ss" {
		t.Errorf("a password in a legacy encoding: %q", got)
	}
}

// The certificates of a file are the same however it was saved.
func TestPEM(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	text := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	for name, saved := range map[string]string{
		"as it is":            text + text,
		"byte order marks":    "\ufeff" + text + "\ufeff" + text,
		"CRLF":                strings.ReplaceAll(text+text, "\n", "\r\n"),
		"CR":                  strings.ReplaceAll(text+text, "\n", "\r"),
		"a comment in latin1": "Soci\xe9t\xe9\n" + text + text,
	} {
		rest, n := textfile.PEM([]byte(saved)), 0
		for {
			var block *pem.Block
			if block, rest = pem.Decode(rest); block == nil {
				break
			}
			if block.Type != "CERTIFICATE" || !bytes.Equal(block.Bytes, der) {
				t.Errorf("%s: another %s", name, block.Type)
			}
			n++
		}
		if err := textfile.Unread([]byte(saved)); n != 2 || err != nil {
			t.Errorf("%s: %d certificates, want 2; %v", name, n, err)
		}
	}
	if got := textfile.PEM([]byte("\x30\x82\r\x00\xff")); string(got) != "\x30\x82\r\x00\xff" {
		t.Errorf("another format: %q", got)
	}
	for name, saved := range map[string]string{
		"corrupt":             strings.Replace(text, "MI", "!!", 1),
		"indented":            "  " + strings.ReplaceAll(text, "\n", "\n  "),
		"TRUSTED CERTIFICATE": strings.ReplaceAll(text, " CERTIFICATE", " TRUSTED CERTIFICATE"),
		"joined":              strings.TrimSpace(text) + text,
	} {
		if err := textfile.Unread([]byte(text + saved)); err == nil || !strings.Contains(err.Error(), "openssl x509") {
			t.Errorf("%s: got %v, want how to convert the file", name, err)
		}
	}
	if _, err := textfile.Certificates(der); !errors.Is(err, textfile.ErrNoCertificate) {
		t.Errorf("DER: got %v, want how to convert the file", err)
	}
}
