package bundle_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// smallBundle returns a file with one image, a list for a site and a recall.
func smallBundle(f *testing.F) (file []byte, l *bundle.List) {
	name := nameOf(f, "docker.io/library/app:1")
	src, err := bundle.NewImage(name, []byte("{}"), []byte("layer"))
	must(f, err)
	plan, err := bundle.NewPlan(f.Context(), bundle.Request{Source: src, Images: []bundle.Wanted{{Name: name}}})
	must(f, err)
	out := bundle.Output{File: filepath.Join(f.TempDir(), "site.tar"), List: "plant", Now: time.Unix(1e9, 0),
		Recalls: []bundle.Recall{{Image: name.At(content.Sum(nil)).String(), Because: "harmful"}}}
	l, _, _, err = plan.Write(f.Context(), out)
	must(f, err)
	file, err = os.ReadFile(out.File)
	must(f, err)
	return file, l
}

// readArchive checks that all images of an archive that opens have names, and that what passes as undamaged has its digest.
func readArchive(t *testing.T, file []byte) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir) // for compressed ones
	name := filepath.Join(dir, "site.tar")
	must(t, os.WriteFile(name, file, 0o600))
	a, _, err := bundle.OpenArchive(t.Context(), name, bundle.Names{}, nil)
	if err != nil {
		return
	}
	defer a.Close()
	for _, i := range a.Held() {
		if _, err := i.Ref(); err != nil {
			t.Errorf("%q: %v", i.Name, err)
		}
		for _, o := range slices.Concat(i.Manifests, i.Blobs) {
			if a.Object(o.Digest) == nil || a.Check(o.Digest, func(int) {}) != nil {
				continue
			}
			if body, err := io.ReadAll(a.Object(o.Digest)); err != nil || !o.Digest.Names(body) {
				t.Errorf("%s passes with other bytes: %v", o.Digest, err)
			}
		}
	}
}

// archiveOf returns a tar archive of names and texts.
func archiveOf(t testing.TB, files ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for file := range slices.Chunk(files, 2) {
		must(t, w.WriteHeader(&tar.Header{Name: file[0], Size: int64(len(file[1]))}))
		_, err := w.Write([]byte(file[1]))
		must(t, err)
	}
	must(t, w.Close())
	return b.Bytes()
}

func FuzzArchive(f *testing.F) {
	file, _ := smallBundle(f)
	f.Add(file)
	f.Add(archiveOf(f, "c", `{"rootfs":{"diff_ids":[]}}`, "manifest.json", `[{"Config":"c","RepoTags":["app:1"],"Layers":[]}]`))
	f.Fuzz(readArchive)
}

// FuzzList changes only the list, so that the checksums of the archive stay right.
func FuzzList(f *testing.F) {
	_, l := smallBundle(f)
	list, err := json.Marshal(l)
	must(f, err)
	f.Add(string(list))
	f.Add(strings.Replace(string(list), `"files"`, `"part_size":1048576,"files"`, 1))
	f.Fuzz(func(t *testing.T, list string) { readArchive(t, archiveOf(t, "tidepool/bundle.json", list)) })
}

// FuzzInventory checks that an inventory that was read is written as one with the same meaning. A file of what a site lacks has the same form.
func FuzzInventory(f *testing.F) {
	d := content.Sum(nil).String()
	f.Add("# server: A1\ndocker.io/library/app\n" + d + "\n")
	f.Add("\"docker.io/library/app:1@" + d + " linux/amd64\";\r\n" + d + "\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = bundle.ReadWant(strings.NewReader(text))
		var written [2]bytes.Buffer
		for n := range written {
			var v bundle.Inventory
			if err := v.Read(strings.NewReader(text)); err != nil && n == 0 {
				return
			} else if err != nil {
				t.Fatal(err)
			}
			must(t, v.Write(&written[n], time.Time{}))
			text = written[n].String()
		}
		if written[0].String() != text {
			t.Errorf("%q became %q", &written[0], text)
		}
	})
}
