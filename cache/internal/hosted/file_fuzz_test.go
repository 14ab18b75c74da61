package hosted

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// FuzzPinFile checks that any file with the right checksum is a pin that is written and read again as the same, or an error.
func FuzzPinFile(f *testing.F) {
	d := content.Sum(nil).String()
	head := `{"schema":1,"registry":"apps.corp","repository":"a","owner":"push","pinned":"2026-01-01T00:00:00Z",`
	f.Add(head + `"tag":"1","parts":[{"kind":"manifest","tag":"1","digest":"` + d + `","size":2,"as_of":"2026-01-01T01:00:00+01:00"},` +
		`{"kind":"manifest","mediaType":"a/b","digest":"` + d + `","size":2},{"kind":"blob","digest":"` + d + `","size":2}]}`)
	f.Add(head + `"digest":"` + d + `","subject":"` + d + `","unused":"deleted","parts":[{"kind":"blob","digest":"` + d + `","size":0}]}`)
	f.Add(head + `"parts":[]}`)
	f.Add("null")
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = decodePin([]byte(text))
		p, err := decodePin(fmt.Appendf(nil, "%s\n%s%x\n", text, sumPrefix, sha256.Sum256([]byte(text+"\n"))))
		if err != nil {
			return
		}
		first, err := p.encode()
		if err != nil { // a time beyond the year 9999
			return
		}
		again, err := decodePin(first)
		if second, _ := again.encode(); err != nil || again.fileName() != p.fileName() || !bytes.Equal(first, second) {
			t.Errorf("%s is read as %s: %v", first, second, err)
		}
	})
}
