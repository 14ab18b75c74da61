package bundle

import (
	"os"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Sessions is a directory that remembers unfinished uploads of large blobs, so that the next import goes on with them.
// With "" nothing is remembered. What cannot be stored is sent again.
type Sessions string

func (s Sessions) file(ref content.Ref) string {
	return filepath.Join(string(s), content.Sum([]byte(ref.String())).Hex())
}

func (s Sessions) get(ref content.Ref) string {
	if s == "" {
		return ""
	}
	b, _ := textfile.Read(s.file(ref))
	return string(b)
}

func (s Sessions) put(ref content.Ref, session string) {
	if s != "" && os.MkdirAll(string(s), 0o700) == nil {
		_ = os.WriteFile(s.file(ref), []byte(session), 0o600)
	}
}

func (s Sessions) remove(ref content.Ref) {
	if s != "" {
		_ = os.Remove(s.file(ref))
	}
}
