package origintest

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"math/rand/v2"
)

// FilesVersion returns about size bytes like a tar of text files. Each version changes a few places of the one before it.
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

// LayerVersion returns FilesVersion compressed by gzip, which leaves about a third of the size.
func LayerVersion(seed uint64, version, size int) []byte {
	var layer bytes.Buffer
	w := gzip.NewWriter(&layer)
	_, _ = w.Write(FilesVersion(seed, version, size)) // a Buffer does not fail
	_ = w.Close()
	return layer.Bytes()
}
