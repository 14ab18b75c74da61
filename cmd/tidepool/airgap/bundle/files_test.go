package bundle

import (
	"archive/tar"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Every name stays in memory, so links and very long names count toward the limit on files too.
func TestNamesOfAnArchiveAreLimited(t *testing.T) {
	const limit = 100
	for name, c := range map[string]struct {
		header      tar.Header
		count       int
		wantRefused bool
	}{
		"files up to the limit": {tar.Header{Name: strings.Repeat("a", 400)}, limit, false},
		"more files":            {tar.Header{}, 2 * limit, true},
		"symlinks":              {tar.Header{Typeflag: tar.TypeSymlink, Linkname: "a"}, 2 * limit, true},
		"hard links":            {tar.Header{Typeflag: tar.TypeLink, Linkname: "a"}, 2 * limit, true},
		"long names":            {tar.Header{Name: strings.Repeat("a", 50_000)}, 2, true},
		"long targets":          {tar.Header{Typeflag: tar.TypeSymlink, Linkname: strings.Repeat("a", 50_000)}, 2, true},
	} {
		f, err := os.Create(filepath.Join(t.TempDir(), "site.tar"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		w := tar.NewWriter(f)
		for n := range c.count {
			h := c.header
			h.Name += fmt.Sprint(n)
			err = errors.Join(err, w.WriteHeader(&h))
		}
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := scanTar(f, limit); strings.Contains(fmt.Sprint(err), "more than 100 files") != c.wantRefused {
			t.Errorf("%s: got %v, want the archive to be refused: %t", name, err, c.wantRefused)
		}
	}
}
