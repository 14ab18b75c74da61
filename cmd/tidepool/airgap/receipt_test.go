package airgap

import (
	"bytes"
	"crypto/ed25519"
	"reflect"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// FuzzReceipt checks that a text that passes with the site's key says what the site has signed.
func FuzzReceipt(f *testing.F) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	trusted := []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}
	r := &Receipt{Received: time.Unix(1e9, 0), Lists: []ListNumber{{"plant 3", 7, "SHA256:x"}}, There: []string{"docker.io/library/app:1"},
		Have: bundle.Inventory{Servers: []string{"A1"}}}
	r.Have.Add(content.Sum(nil), "docker.io/library/app")
	text, err := r.Text(key)
	if err != nil {
		f.Fatal(err)
	}
	want, err := ReadReceipt(text, trusted)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Add(bytes.ReplaceAll(text, []byte("\n"), []byte(" \r\n\r\n\u00a0")))
	f.Fuzz(func(t *testing.T, text []byte) {
		if got, err := ReadReceipt(text, trusted); err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, want %+v", got, want)
		}
	})
}
