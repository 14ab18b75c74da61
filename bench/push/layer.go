package main

import (
	"crypto/sha256"
	"encoding/binary"
	"io"
	"math/rand/v2"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// layer is content that is made while it is read, so that the client costs little. No two blocks are the same.
type layer struct {
	block  []byte // all blocks but for their first eight bytes
	size   int64
	digest content.Digest
}

const blockSize = 1 << 20

// newLayer returns content that depends on the seed.
func newLayer(seed uint64, size int64) layer {
	l := layer{block: make([]byte, blockSize), size: size}
	r := rand.New(rand.NewPCG(seed, 0))
	for i := 0; i < blockSize; i += 8 {
		binary.LittleEndian.PutUint64(l.block[i:], r.Uint64())
	}
	sum := sha256.New()
	_, _ = io.Copy(sum, l.reader()) // neither fails
	l.digest = content.SHA256([sha256.Size]byte(sum.Sum(nil)))
	return l
}

func (l layer) reader() io.Reader {
	return &layerReader{layer: l, block: append([]byte(nil), l.block...)}
}

type layerReader struct {
	layer
	block []byte
	at    int64
}

func (r *layerReader) Read(p []byte) (int, error) {
	if r.at == r.size {
		return 0, io.EOF
	}
	off := r.at % blockSize
	if off == 0 {
		binary.LittleEndian.PutUint64(r.block, uint64(r.at))
	}
	n := copy(p, r.block[off:min(blockSize, off+r.size-r.at)])
	r.at += int64(n)
	return n, nil
}
