package scenario

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cache"
)

// TestFormat1 opens a data directory that the first released version has written. What that version stored is served
// without its registry, and what it pinned is still pinned.
func TestFormat1(t *testing.T) {
	w := fill(t, plan{dir: unpacked(t, "testdata/format1.tgz"), file: "offline: true"})
	for _, image := range []string{"library/app/manifests/1", "team/pinned/manifests/2"} {
		repo := "/v2/" + filepath.Dir(filepath.Dir(image))
		a := w.get("/v2/" + image)
		a.is(t, http.StatusOK)
		var m struct {
			Config cache.Desc
			Layers []cache.Desc
		}
		if err := json.Unmarshal(a.body, &m); err != nil || len(m.Layers) != 2 {
			t.Fatalf("%s: %v %s", image, err, a.body)
		}
		for _, d := range append(m.Layers, m.Config) {
			b := w.get(repo + "/blobs/" + d.Digest.String())
			b.is(t, http.StatusOK)
			if cache.Sum(b.body) != d.Digest {
				t.Errorf("%s: %s has other bytes", image, d.Digest)
			}
		}
	}
	if _, list := w.pinned(); len(list.Pins) != 1 || list.Pins[0].Image != "docker.io/team/pinned:2" || !list.Pins[0].Whole {
		t.Errorf("pinned: %+v", list)
	}
}

// unpacked returns a directory with the files of a .tgz below data/.
func unpacked(t *testing.T, archive string) string {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return filepath.Join(dir, "data")
		}
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(name, 0o700)
		} else {
			var content []byte
			if content, err = io.ReadAll(files); err == nil {
				err = os.WriteFile(name, content, 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
