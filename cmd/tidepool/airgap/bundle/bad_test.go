package bundle_test

import (
	"archive/tar"
	"bytes"
	"crypto/ed25519"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// item is a file of an archive.
type item struct {
	tar.Header
	body []byte
}

// unpack returns the files of an archive.
func unpack(t *testing.T, archive []byte) (all []item) {
	t.Helper()
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		must(t, err)
		body, err := io.ReadAll(r)
		must(t, err)
		all = append(all, item{*h, body})
	}
}

// pack makes an archive. A header may promise another size than the body has.
func pack(t *testing.T, all []item) []byte {
	t.Helper()
	var b bytes.Buffer
	for _, i := range all {
		var head bytes.Buffer
		must(t, tar.NewWriter(&head).WriteHeader(&i.Header))
		b.Write(head.Bytes())
		b.Write(i.body)
		b.Write(make([]byte, (512-len(i.body)%512)%512))
	}
	b.Write(make([]byte, 1024))
	return b.Bytes()
}

// edit returns a change of a text in the list.
func edit(old, replacement string) func([]item) []item {
	return func(all []item) []item {
		all[0].body = bytes.Replace(all[0].body, []byte(old), []byte(replacement), 1)
		all[0].Size = int64(len(all[0].body))
		return all
	}
}

// last returns a change of the last file, a blob.
func last(change func(*item)) func([]item) []item {
	return func(all []item) []item {
		change(&all[len(all)-1])
		return all
	}
}

// Guards against CVE-2026-50162, CVE-2026-50163.
func TestBadBundles(t *testing.T) {
	o := origintest.New()
	const app = "docker.io/library/app"
	o.PutImage(app, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 10 << 10}}})
	file := filepath.Join(t.TempDir(), "good.tar")
	_, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	export(t, o, bundle.Output{File: file}, bundle.Request{}, app+":1")
	good, err := os.ReadFile(file)
	must(t, err)
	export(t, o, bundle.Output{File: file, Key: key}, bundle.Request{}, app+":1")
	signed, err := os.ReadFile(file)
	must(t, err)
	trusted := []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}

	link := func(kind byte, name, to string) func([]item) []item {
		return last(func(i *item) { i.Typeflag, i.Name, i.Linkname, i.Size, i.body = kind, name, to, 0, nil })
	}
	blob := unpack(t, good)[len(unpack(t, good))-1].Name
	listed, none := "sha256:"+filepath.Base(blob), "sha256:"+strings.Repeat("0", 64)
	part := `{"digest": "` + none + `", "size": 1, "from": "` + app + `"}`
	withDelta := func(delta, old string) func([]item) []item {
		return edit(`"files"`, `"deltas": [{"layer": `+part+`, "delta": {"digest": "`+delta+`"}, "old": [`+old+`]}], "files"`)
	}
	cases := map[string]struct {
		from    []byte
		change  func([]item) []item // of the files
		raw     func([]byte) []byte // of the archive
		trusted []ed25519.PublicKey
		say     string
	}{
		"empty":                   {raw: func([]byte) []byte { return nil }, say: "not a tidepool bundle"},
		"text":                    {raw: func([]byte) []byte { return []byte("alpine:3\n") }, say: "not a tidepool bundle"},
		"zeros":                   {raw: func([]byte) []byte { return make([]byte, 1<<20) }, say: "not a tidepool bundle"},
		"noise":                   {raw: func([]byte) []byte { return bytes.Repeat([]byte{0xa5, 7}, 1<<16) }, say: "not a tidepool bundle"},
		"gzip":                    {raw: func([]byte) []byte { return append([]byte{0x1f, 0x8b, 8, 0}, make([]byte, 4096)...) }, say: "not a tidepool bundle"},
		"another archive":         {change: func(all []item) []item { return all[len(all)-1:] }, say: "not a tidepool bundle"},
		"bytes behind it":         {raw: func(b []byte) []byte { return append(b, 1) }, say: "1 bytes longer"},
		"a file behind it":        {change: func(all []item) []item { return append(all, all[1]) }, say: "bytes longer"},
		"cut in its list":         {raw: func(b []byte) []byte { return b[:700] }, say: "corrupt"},
		"broken list":             {change: edit("{", "["), say: "cannot be read"},
		"newer schema":            {change: edit(`"schema": 1`, `"schema": 4`), say: "schema 4"},
		"delta without a layer":   {change: edit(`"files"`, `"deltas": [{}], "files"`), say: "invalid delta"},
		"delta that is not in it": {change: withDelta(none, part), say: "invalid delta"},
		"delta from nothing":      {change: withDelta(listed, ""), say: "from 0 old layers"},
		"delta from too many":     {change: withDelta(listed, strings.Repeat(part+",", 8)+part), say: "from 9 old layers"},
		"delta from a path":       {change: withDelta(listed, strings.Replace(part, app, "../..", 1)), say: `of "../.."`},
		"negative size":           {change: edit(`"size": `, `"size": -`), say: "invalid"},
		"size beyond all disks":   {change: edit(`"size": `, `"size": 99999999999999`), say: "invalid"},
		"sizes that overflow":     {change: edit(`"size": `, `"size": 99999999999999999999`), say: "cannot be read"},
		"tiny parts":              {change: edit(`"files"`, `"part_size": 1, "files"`), say: "invalid part size"},
		"parts in one file":       {change: edit(`"files"`, `"part_size": 4000000, "files"`), say: "name that it was written with"},
		"path as a name":          {change: edit("docker.io/library/app:1", "docker.io/../../app:1"), say: "not a fully qualified image name"},
		"no name":                 {change: edit("docker.io/library/app:1", ""), say: "not a fully qualified image name"},
		"control characters":      {change: edit("docker.io/library/app:1", `docker.io/app:1\u001b[2J`), say: "not a fully qualified image name"},
		"digest that is none":     {change: edit(`"digest": "sha256:`, `"digest": "sha256:../`), say: "not a digest"},
		"object listed twice": {change: func(all []item) []item {
			return edit(`"contents": [`, `"contents": [`+string(all[0].body[bytes.LastIndex(all[0].body, []byte("{")):bytes.LastIndex(all[0].body, []byte("}\n ]"))+1])+",")(all)
		}, say: "invalid"},
		"other index":        {change: func(all []item) []item { all[2].body[0] = '['; return all }, say: "index.json"},
		"unknown first file": {change: func(all []item) []item { all[1].Name = "../../nowhere/file"; return all }, say: `"../../nowhere/file"`},
		"list is a link": {change: func(all []item) []item {
			all[0].Typeflag, all[0].Linkname = tar.TypeSymlink, "/nowhere/file"
			return all
		}, say: "type"},
		"huge first file":   {change: func(all []item) []item { all[0].Size = 1 << 40; return all }, say: "before its contents"},
		"blob at a path":    {change: last(func(i *item) { i.Name = "../../../nowhere/x" }), say: `"../../../nowhere/x"`},
		"blob at a root":    {change: last(func(i *item) { i.Name = "/nowhere/file" }), say: `"/nowhere/file"`},
		"other blob":        {change: last(func(i *item) { i.Name = strings.Replace(blob, "/sha256/", "/sha256/0", 1)[:len(blob)] }), say: "changed after it was written"},
		"symbolic link":     {change: link(tar.TypeSymlink, blob, "/nowhere/file"), say: "of type '2'"},
		"hard link":         {change: link(tar.TypeLink, blob, "oci-layout"), say: "of type '1'"},
		"device":            {change: link(tar.TypeBlock, blob, ""), say: "of type '4'"},
		"character device":  {change: link(tar.TypeChar, blob, ""), say: "of type '3'"},
		"pipe":              {change: link(tar.TypeFifo, blob, ""), say: "of type '6'"},
		"directory":         {change: link(tar.TypeDir, blob, ""), say: "of type '5'"},
		"smaller header":    {change: last(func(i *item) { i.Size-- }), say: "changed after it was written"},
		"larger header":     {change: last(func(i *item) { i.Size += 1 << 30 }), say: "changed after it was written"},
		"list changed":      {from: signed, change: edit("library/app", "library/bad"), say: "signature is invalid"},
		"signature removed": {from: signed, change: func(all []item) []item { return append(all[:1], all[2:]...) }, say: "signature is invalid"},
		"signer removed":    {from: signed, change: edit(`"signer"`, `"signed"`), say: "signature is invalid"},
		"not signed":        {from: good, trusted: trusted, say: "not signed"},
		"signed by another": {from: signed, trusted: []ed25519.PublicKey{make([]byte, ed25519.PublicKeySize)}, say: "another key"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			archive := good
			if c.from != nil {
				archive = c.from
			}
			if c.change != nil {
				archive = pack(t, c.change(unpack(t, archive)))
			}
			if c.raw != nil {
				archive = c.raw(bytes.Clone(archive))
			}
			file := filepath.Join(t.TempDir(), "bad.tar")
			must(t, os.WriteFile(file, archive, 0o600))
			b, err := bundle.Open(file, c.trusted)
			if err == nil {
				b.Close()
			}
			if err == nil || !strings.Contains(err.Error(), c.say) || strings.ContainsRune(err.Error(), 0x1b) {
				t.Errorf("%v; it should say %q", err, c.say)
			}
		})
	}
	if b, err := bundle.Open(file, trusted); err != nil {
		t.Error(err)
	} else {
		b.Close()
	}
}

// site is a registry in memory that counts what changes it.
func site(t *testing.T) (url string, changes *atomic.Int64) {
	changes = new(atomic.Int64)
	log.SetOutput(io.Discard) // what it says of wrong digests
	t.Cleanup(func() { log.SetOutput(os.Stderr) })
	h := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/manifests/") {
			changes.Add(1)
		}
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL, changes
}

// TestDamage damages one image of two: it is named and not visible, and the other is imported.
func TestDamage(t *testing.T) {
	o := origintest.New()
	const one, other = "docker.io/library/one", "docker.io/library/other"
	o.PutImage(one, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 50 << 10}}})
	img := o.PutImage(other, "1", origintest.Spec{Seed: 1, Layers: []origintest.Layer{{Size: 50 << 10}}})
	file := filepath.Join(t.TempDir(), "site.tar")
	export(t, o, bundle.Output{File: file}, bundle.Request{}, one+":1", other+":1")
	good, err := os.ReadFile(file)
	must(t, err)
	layer := img.Variants[0].Layers[0]
	at := bytes.Index(good, layer.Content.Bytes())
	for what, damaged := range map[string][]byte{
		"a byte":          append(append(bytes.Clone(good[:at+99]), good[at+99]^1), good[at+100:]...),
		"the file is cut": good[:at+1000],
	} {
		t.Run(what, func(t *testing.T) {
			must(t, os.WriteFile(file, damaged, 0o600))
			url, changes := site(t)
			results := load(t, url, file)
			if r := results[one+":1"]; r.Err != nil {
				t.Error(r.Err)
			}
			if r := results[other+":1"]; r.Err == nil || !strings.Contains(r.Err.Error(), file) {
				t.Errorf("%v", r.Err)
			}
			if n := changes.Load(); n != 2 {
				t.Errorf("%d manifests were pushed, want that of the whole image, by digest and by tag", n)
			}
			b, err := bundle.Open(file, nil)
			must(t, err)
			defer b.Close()
			if faults := b.Verify(func(int) {}); len(faults) == 0 || !strings.Contains(errors.Join(faults...).Error(), file) {
				t.Errorf("%v", faults)
			}
		})
	}
}
