package bundle_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// tree has files by their paths.
type tree map[string][]byte

// blobs adds the objects of images in the form of an image layout.
func (f tree) blobs(images ...*origintest.Image) tree {
	for _, i := range images {
		for _, o := range slices.Concat(i.Manifests, i.Blobs) {
			f["blobs/sha256/"+o.Digest.Hex()] = o.Content.Bytes()
		}
	}
	return f
}

func (f tree) json(name string, doc any) tree {
	b, err := json.Marshal(doc)
	if err != nil {
		panic(err)
	}
	f[name] = b
	return f
}

type object = map[string]any

// index adds an index.json with one entry for each image and its annotations.
func (f tree) index(entries ...any) tree {
	var all []object
	for n := 0; n < len(entries); n += 2 {
		top := entries[n].(*origintest.Image).Top
		all = append(all, object{"mediaType": top.MediaType, "digest": top.Digest, "size": top.Size, "annotations": entries[n+1]})
	}
	return f.json("index.json", object{"schemaVersion": 2, "manifests": all}).json("oci-layout", object{"imageLayoutVersion": "1.0.0"})
}

// manifestOf returns the image for one platform of an image.
func manifestOf(img *origintest.Image, platform int) *origintest.Image {
	return &origintest.Image{Top: img.Variants[platform].Manifest}
}

// TestForeign imports what other tools write.
func TestForeign(t *testing.T) {
	testenv.Slow(t)
	spec := origintest.Spec{Layers: []origintest.Layer{{Size: 10 << 10, Form: origintest.Tar}, {Size: 1 << 10, Form: origintest.Tar}}}
	img := origintest.Build(spec)
	spec.Platforms = []string{"linux/amd64", "linux/arm64"}
	multi := origintest.Build(spec)
	signature := origintest.Build(origintest.Spec{Seed: 5})
	sbom := origintest.BuildArtifact(multi.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("sbom")))
	const ref, full = "org.opencontainers.image.ref.name", "io.containerd.image.name"
	sigTag := func(i *origintest.Image) string { return ":sha256-" + i.Top.Digest.Hex() + ".sig" }

	saved := tree{"c.json": img.Variants[0].Config.Content.Bytes(), "a/layer.tar": img.Variants[0].Layers[0].Content.Bytes(),
		"b/layer.tar": img.Variants[0].Layers[1].Content.Bytes()}.
		json("manifest.json", []object{{"Config": "c.json", "RepoTags": []string{"app:1", "ghcr.io/org/app:2"}, "Layers": []string{"a/layer.tar", "b/layer.tar"}}})
	skopeo := func(dir string, i *origintest.Image) tree {
		f := tree{dir + "version": []byte("Directory Transport Version: 1.1\n"), dir + "manifest.json": i.Top.Content.Bytes()}
		for _, m := range i.Manifests {
			f[dir+m.Digest.Hex()+".manifest.json"] = m.Content.Bytes()
		}
		for _, b := range i.Blobs {
			f[dir+b.Digest.Hex()] = b.Content.Bytes()
		}
		return f
	}
	spec.Platforms = nil
	spec.Layers = []origintest.Layer{{Size: 10 << 10, Form: origintest.TarZstd}}
	packed := origintest.Build(spec).Variants[0]
	crane := tree{"sha256:c": packed.Config.Content.Bytes(), "l.tar.zst": packed.Layers[0].Content.Bytes()}.
		json("manifest.json", []object{{"Config": "sha256:c", "RepoTags": []string{"app:1"}, "Layers": []string{"l.tar.zst"}}})
	onePlatform := tree{}.blobs(multi).index(multi, object{full: "docker.io/library/app:1", ref: "1"})
	delete(onePlatform, "blobs/sha256/"+multi.Variants[1].Manifest.Digest.Hex())
	platforms := tree{}.blobs(multi).index(multi, object{ref: "v1"}, manifestOf(multi, 0), object{}, manifestOf(multi, 1), object{})
	imgpkgManifest := func(v origintest.Variant) object {
		return object{"Refs": []string{"ghcr.io/org/app@" + v.Manifest.Digest.String()}, "Config": object{"Raw": string(v.Config.Content.Bytes())},
			"Manifest": object{"MediaType": v.Manifest.MediaType, "Raw": string(v.Manifest.Content.Bytes())}}
	}
	imgpkg := tree{}.json("manifest.json", []object{{"ImageIndex": object{"Refs": []string{"ghcr.io/org/app@" + multi.Top.Digest.String()}, "Tag": "1",
		"MediaType": multi.Top.MediaType, "Raw": string(multi.Top.Content.Bytes()), "Images": []object{imgpkgManifest(multi.Variants[0]), imgpkgManifest(multi.Variants[1])}}}})
	storage := tree{"repositories/org/app/_manifests/tags/1/current/link": []byte(multi.Top.Digest.String())}
	for _, o := range slices.Concat(multi.Manifests, multi.Blobs) {
		hex := o.Digest.Hex()
		imgpkg["sha256-"+hex+".tar.gz"] = o.Content.Bytes()
		storage["blobs/sha256/"+hex[:2]+"/"+hex+"/data"] = o.Content.Bytes()
	}
	mirror := tree{"working-dir/info": []byte("x")}
	for name, b := range storage {
		mirror["docker/registry/v2/"+name] = b
	}

	for tool, c := range map[string]struct {
		files tree
		base  string
		want  map[string]*origintest.Image // by name; nil: a new manifest
	}{
		"docker save": {saved, "", map[string]*origintest.Image{"docker.io/library/app:1": nil, "ghcr.io/org/app:2": nil}},
		"docker save, version 25": {tree{"manifest.json": saved["manifest.json"]}.blobs(img).index(img, object{full: "docker.io/library/app:1", ref: "1"}), "",
			map[string]*origintest.Image{"docker.io/library/app:1": img}},
		"docker save, with another name": {tree{}.blobs(img).index(img, object{full: "127.0.0.1:5000/apps.corp/app:1", ref: "1"}), "ghcr.io/org/app",
			map[string]*origintest.Image{"ghcr.io/org/app:1": img}},
		"ctr images export": {tree{}.blobs(img, multi).index(img, object{full: "ghcr.io/org/app:1", ref: "1"}, multi, object{full: "docker.io/library/app:1", ref: "1"}), "",
			map[string]*origintest.Image{"ghcr.io/org/app:1": img, "docker.io/library/app:1": multi}},
		"podman save":                      {tree{}.blobs(img).index(img, object{ref: "docker.io/library/app:1"}), "", map[string]*origintest.Image{"docker.io/library/app:1": img}},
		"oras backup":                      {tree{}.blobs(multi, sbom).index(multi, object{ref: "v1"}, sbom, object{}), "ghcr.io/org/app", map[string]*origintest.Image{"ghcr.io/org/app:v1": multi}},
		"oras backup of several platforms": {platforms, "ghcr.io/org/app", map[string]*origintest.Image{"ghcr.io/org/app:v1": multi}},
		"crane pull with zstd":             {crane, "", map[string]*origintest.Image{"docker.io/library/app:1": nil}},
		"docker save --platform":           {onePlatform, "", map[string]*origintest.Image{"docker.io/library/app:1": manifestOf(multi, 0)}},
		"skopeo oci:":                      {tree{}.blobs(img).index(img, object{}), "app:7", map[string]*origintest.Image{"docker.io/library/app:7": img}},
		"skopeo dir:":                      {skopeo("", multi), "app:7", map[string]*origintest.Image{"docker.io/library/app:7": multi}},
		"skopeo sync":                      {skopeo("ghcr.io/org/app:3/", multi), "", map[string]*origintest.Image{"ghcr.io/org/app:3": multi}},
		"hauler": {tree{}.blobs(img, signature).index(signature, object{full: "index.docker.io/library/app:1", "kind": "dev.hauler/sigs"}, img, object{full: "index.docker.io/library/app:1", "kind": "dev.hauler/image"}), "",
			map[string]*origintest.Image{"docker.io/library/app:1": img, "docker.io/library/app" + sigTag(img): signature}},
		"imgpkg":       {imgpkg, "", map[string]*origintest.Image{"ghcr.io/org/app:1": multi}},
		"oc-mirror v2": {mirror, "quay.io", map[string]*origintest.Image{"quay.io/org/app:1": multi}},
	} {
		t.Run(tool, func(t *testing.T) {
			dir := t.TempDir()
			var all []item
			for _, name := range slices.Sorted(maps.Keys(c.files)) {
				all = append(all, item{tar.Header{Typeflag: tar.TypeReg, Name: "./" + name, Size: int64(len(c.files[name])), Mode: 0o644}, c.files[name]})
				file := filepath.Join(dir, "files", name)
				must(t, os.MkdirAll(filepath.Dir(file), 0o700))
				must(t, os.WriteFile(file, c.files[name], 0o600))
			}
			archive := filepath.Join(dir, "archive.tar")
			must(t, os.WriteFile(archive, pack(t, all), 0o600))
			for _, file := range []string{archive, filepath.Join(dir, "files")} {
				a, faults, err := bundle.OpenArchive(t.Context(), file, bundle.Names{Base: c.base}, nil)
				must(t, err)
				defer a.Close()
				url, _ := site(t)
				im := &bundle.Importer{To: registries(t, url, true), From: []bundle.Archive{a}}
				im.Run(t.Context(), func(r bundle.Result) {
					if r.Err != nil || len(faults) > 0 && tool != "docker save --platform" {
						t.Errorf("%s: %v %v", r.Name, r.Err, faults)
					}
				})
				for name, img := range c.want {
					digest, err := registries(t, url, false).Resolve(t.Context(), nameOf(t, name), content.Whole)
					if err != nil || img != nil && digest.Digest != img.Top.Digest {
						t.Errorf("%s: %s %v", name, digest.Digest, err)
					}
				}
			}
		})
	}
}

// TestForeignNames puts images that were made on another machine under a registry's name.
func TestForeignNames(t *testing.T) {
	saved := func(names ...string) string {
		config := []byte(`{"rootfs":{"diff_ids":[]}}`)
		f := tree{"c": config}.json("manifest.json", []object{{"Config": "c", "RepoTags": names, "Layers": []string{}}})
		var all []item
		for name, b := range f {
			all = append(all, item{tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(b)), Mode: 0o644}, b})
		}
		file := filepath.Join(t.TempDir(), "saved.tar")
		must(t, os.WriteFile(file, pack(t, all), 0o600))
		return file
	}
	for _, c := range []struct {
		file  string
		names bundle.Names
		want  string // names or an error
	}{
		{saved("localhost/app:1", "localhost/web:2"), bundle.Names{Own: "apps.corp"}, "apps.corp/app:1 apps.corp/web:2"},
		{saved("localhost/app:1", "localhost/web:2"), bundle.Names{}, "localhost/app:1, localhost/web:2 is named after"},
		{saved("localhost/app:1", "web:2", "ghcr.io/org/web:2"), bundle.Names{Registry: "r.corp:5000", Own: "apps.corp"}, "r.corp:5000/app:1 r.corp:5000/org/web:2 r.corp:5000/web:2"},
		{saved("localhost:5000/app:1", "127.0.0.1:5000/ghcr.io/org/app:1", "web:1"), bundle.Names{Own: "apps.corp"}, "apps.corp/app:1 docker.io/library/web:1 ghcr.io/org/app:1"},
		{saved("localhost/app:1"), bundle.Names{Base: "ghcr.io/org/app"}, "ghcr.io/org/app:1"},
		{saved("localhost/app:1", "web:1"), bundle.Names{Base: "app"}, "--registry NAME for all of them"},
	} {
		a, _, err := bundle.OpenArchive(t.Context(), c.file, c.names, nil)
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v: %v, want %s", c.names, err, c.want)
			}
			continue
		}
		var got []string
		for _, i := range a.Held() {
			got = append(got, i.Name)
		}
		if text := strings.Join(got, " "); text != c.want {
			t.Errorf("%+v: %s, want %s", c.names, text, c.want)
		}
		must(t, a.Close())
	}
}

// TestCompressed imports compressed archives, and removes their copies.
// Guards against CVE-2021-20291.
func TestCompressed(t *testing.T) {
	o := origintest.New()
	img := o.PutImage("docker.io/library/app", "1", origintest.Spec{})
	file := filepath.Join(t.TempDir(), "site.tar")
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	export(t, o, bundle.Output{File: file, Key: private}, bundle.Request{}, "docker.io/library/app:1")
	plain, err := os.ReadFile(file)
	must(t, err)
	var zipped, packed bytes.Buffer
	z := gzip.NewWriter(&zipped)
	_, err = z.Write(plain)
	must(t, errors.Join(err, z.Close()))
	to, err := zstd.NewWriter(&packed)
	must(t, err)
	_, err = to.Write(plain)
	must(t, errors.Join(err, to.Close()))
	t.Setenv("TMPDIR", t.TempDir())
	for end, b := range map[string][]byte{".gz": zipped.Bytes(), ".zst": packed.Bytes()} {
		must(t, os.WriteFile(file+end, b, 0o600))
		a, faults, err := bundle.OpenArchive(t.Context(), file+end, bundle.Names{}, []ed25519.PublicKey{public})
		must(t, errors.Join(append(faults, err)...))
		if all := a.Held(); len(all) != 1 || all[0].Digest != img.Top.Digest {
			t.Errorf("%s: %+v", end, all)
		}
		must(t, a.Close())
		must(t, os.WriteFile(file+end, b[:len(b)/2], 0o600))
		if _, _, err := bundle.OpenArchive(t.Context(), file+end, bundle.Names{}, nil); err == nil {
			t.Errorf("%s: half of it was read", end)
		}
	}
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
}

// TestForeignRefused checks what is said of archives that cannot be imported.
func TestForeignRefused(t *testing.T) {
	img := origintest.Build(origintest.Spec{})
	dir := t.TempDir()
	for name, files := range map[string]tree{
		"without a name": tree{}.blobs(img).index(img, object{}),
		"only a tag":     tree{}.blobs(img).index(img, object{"org.opencontainers.image.ref.name": "latest"}),
		"no image":       tree{"a": nil, "b/c": nil},
		"no layout":      tree{"index.json": []byte("[]")},
		"a huge index":   tree{"index.json": nil},
		"another list":   tree{"manifest.json": []byte(`[{"a":1}]`)},
		"lost layers":    tree{"c.json": []byte("{}")}.json("manifest.json", []object{{"Config": "c.json", "Layers": []string{"../../etc/passwd"}}}),
	} {
		for file, b := range files {
			file = filepath.Join(dir, name, file)
			must(t, os.MkdirAll(filepath.Dir(file), 0o700))
			must(t, os.WriteFile(file, b, 0o600))
		}
	}
	must(t, os.WriteFile(filepath.Join(dir, "haul.tar.xz"), []byte("\xfd7zXZ\x00"), 0o600))
	must(t, os.Truncate(filepath.Join(dir, "a huge index", "index.json"), 64<<20+1))
	must(t, os.WriteFile(filepath.Join(dir, "text"), []byte("alpine:3"), 0o600))
	for name, say := range map[string]string{
		"without a name": "--name", "only a tag": "latest", "no image": "neither", "no layout": "index.json", "another list": "neither",
		"lost layers": "does not match", "haul.tar.xz": "unxz", "text": "neither", "nowhere": "no such file",
		"a huge index": `"index.json" is larger than the limit of 64 MiB`,
	} {
		a, _, err := bundle.OpenArchive(t.Context(), filepath.Join(dir, name), bundle.Names{}, nil)
		if err == nil {
			a.Close()
		}
		if err == nil || !strings.Contains(err.Error(), say) {
			t.Errorf("%s: %v; it should say %q", name, err, say)
		}
	}
}
