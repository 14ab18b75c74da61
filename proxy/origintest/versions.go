package origintest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// FilesVersion returns about size bytes of text. Each version changes a few places of the one before it.
func FilesVersion(seed uint64, version, size int) []byte {
	random := rand.New(rand.NewPCG(seed, 0))
	words := make([]string, 4000)
	for i := range words {
		words[i] = fmt.Sprintf("%x ", random.Uint64()>>random.IntN(60))
	}
	var files []byte
	for len(files) < size {
		files = append(files, words[random.IntN(1+random.IntN(len(words)))]...)
	}
	for v := 1; v <= version && size > 0; v++ {
		for range 1 + size>>20 {
			at := random.IntN(len(files))
			files = bytes.Join([][]byte{files[:at], files[min(at+random.IntN(100), len(files)):]}, fmt.Appendf(nil, "version %d", v))
		}
	}
	return files
}

// LayerVersion returns a layer with FilesVersion in it. gzip leaves about a third of the size.
func LayerVersion(seed uint64, version, size int) []byte {
	var layer bytes.Buffer // it does not fail
	files, packer := FilesVersion(seed, version, size), gzip.NewWriter(&layer)
	w := tar.NewWriter(packer)
	_ = w.WriteHeader(&tar.Header{Name: fmt.Sprint(seed), Mode: 0o644, Size: int64(len(files)), ModTime: created})
	_, _ = w.Write(files)
	_ = w.Close()
	_ = packer.Close()
	return layer.Bytes()
}

// ImageOf returns an image for linux/amd64 with these layers. Clients can unpack those that are a tar compressed by gzip. A zstd file
// and an uncompressed tar get their own media types.
func ImageOf(layers ...[]byte) *Image {
	var s Spec
	t, v := s.types(), Variant{Platform: "linux/amd64"}
	cfg := config{Created: created, Platform: *platform(v.Platform), RootFS: rootFS{Type: "layers"}}
	m := manifestJSON{SchemaVersion: 2, MediaType: t.manifest}
	for _, data := range layers {
		layer, sum := s.item(t.layers[formOf(data)], Bytes(data)), sha256.New()
		if files, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
			_, _ = io.Copy(sum, files)
		}
		v.Layers, m.Layers = append(v.Layers, layer), append(m.Layers, layer.Descriptor)
		cfg.RootFS.DiffIDs = append(cfg.RootFS.DiffIDs, content.SHA256([sha256.Size]byte(sum.Sum(nil))))
	}
	v.Config = s.item(t.config, Bytes(marshal(cfg)))
	m.Config = &v.Config.Descriptor
	v.Manifest = s.item(t.manifest, Bytes(marshal(m)))
	return single(v)
}

func formOf(layer []byte) Form {
	const tarMagicAt = 257
	switch {
	case bytes.HasPrefix(layer, []byte("\x28\xb5\x2f\xfd")):
		return TarZstd
	case bytes.HasPrefix(layer[min(len(layer), tarMagicAt):], []byte("ustar")):
		return Tar
	}
	return TarGzip
}
