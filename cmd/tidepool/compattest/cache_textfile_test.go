// Every exported identifier of github.com/tidepool-oci/tidepool/cache/textfile, used as another program may.
package compattest

import (
	x509 "crypto/x509"
	textfile "github.com/tidepool-oci/tidepool/cache/textfile"
	io "io"
	time "time"
)

var _ func(file string) (*x509.CertPool, error) = textfile.Authorities
var _ func(text []byte) (all []*x509.Certificate, err error) = textfile.Certificates
var _ func(b []byte) ([]byte, error) = textfile.Decode
var _ func(b []byte) ([]byte, error) = textfile.DecodeASCII
var _ textfile.Error

func _(v int) int                       { return textfile.Error{Line: v}.Line }
func _(v string) string                 { return textfile.Error{What: v}.What }
func _(v *textfile.Error) func() string { return v.Error }

var _ func() (names []string) = textfile.Hanging
var _ func(b []byte) []byte = textfile.PEM
var _ func(r io.Reader, most int64) ([]byte, error) = textfile.ReadAll
var _ func(name string, most int64) ([]byte, error) = textfile.ReadFile
var _ func(name string, most int64) (content []byte, modified time.Time, err error) = textfile.ReadLatest
var _ func(name string) ([]byte, error) = textfile.ReadSecret
var _ func(b []byte) string = textfile.Secret
var _ textfile.TooLarge

func _(v int64) int64                      { return textfile.TooLarge{Most: v}.Most }
func _(v *textfile.TooLarge) func() string { return v.Error }

var _ func(b []byte) error = textfile.Unread
