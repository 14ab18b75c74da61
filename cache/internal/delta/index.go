package delta

import (
	"context"
	"errors"
	"io"
	"math/bits"
)

// index finds tokens in the old layers. Tokens are numbered through all layers, and each layer begins a new chunk. A chunk is
// decoded again when it is needed, so the memory does not depend on the layers' size.
type index struct {
	ctx     context.Context
	layers  []Layer
	reader  reader
	layer   int // that reader has open
	chunks  []chunk
	decoded [cachedChunks]decodedChunk
	err     error // the first one; from then on no tokens are found

	// anchors has runs of anchorSize tokens by the hash of their shapes: the upper bits of the hash, and the number of the first token.
	anchors []uint64
	spacing int // tokens from one anchor to the next
}

// chunk is where chunkSize tokens begin. The last one of a layer has fewer.
type chunk struct {
	place
	layer, size int32
}

type decodedChunk struct {
	number int64
	tokens []token
}

const (
	chunkSize    = 4096
	cachedChunks = 512     // 8 MiB
	maxChunks    = 3 << 20 // 72 MiB for 12.9 billion tokens; further ones are not found
	maxAnchors   = 4 << 20 // 32 MiB
	anchorSize   = 16
	numberBits   = 36 // of a token's number in an anchor
)

// roll adds a token to a hash, which has forgotten it after anchorSize further ones.
func roll(hash uint64, t token) uint64 {
	return hash<<(64/anchorSize) + uint64(t.shape()+1)*0x9e3779b97f4a7c15
}

// slot returns the entry of anchors for a hash, and the bits that it has above the token's number.
func (x *index) slot(hash uint64) (entry *uint64, check uint64) {
	hash = (hash ^ hash>>32) * 0xd6e8feb86659fd93
	i, rest := bits.Mul64(hash, uint64(len(x.anchors)))
	return &x.anchors[i], rest>>numberBits | 1
}

// newIndex reads the old layers. Of one that is not a valid gzip file, it has the tokens before the fault.
func newIndex(ctx context.Context, layers []Layer) (*index, error) {
	x := &index{ctx: ctx, layers: layers, spacing: anchorSize}
	var size int64 // a layer has about as many tokens as bytes, or fewer
	for _, l := range layers {
		size += l.Size
	}
	for size/int64(x.spacing) > maxAnchors && x.spacing < chunkSize {
		x.spacing *= 2
	}
	x.chunks = make([]chunk, 0, min(size/chunkSize+int64(len(layers)), maxChunks))
	x.anchors = make([]uint64, min(2*size/int64(x.spacing)+chunkSize, maxAnchors))
	for i := range layers {
		if err := x.add(i); err != nil && err != io.EOF && !errors.Is(err, ErrUnfit) {
			return nil, err
		}
	}
	return x, nil
}

func (x *index) add(layer int) error {
	x.layer = layer
	x.reader.open(x.layers[layer])
	tokens := make([]token, chunkSize)
	err := x.reader.nextBlock()
	for err == nil && len(x.chunks) < maxChunks {
		var n int
		at, first := x.reader.place, uint64(len(x.chunks))*chunkSize
		n, err = x.reader.read(tokens, x.ctx.Err)
		x.chunks = append(x.chunks, chunk{at, int32(layer), int32(n)})
		for i := 0; i+anchorSize <= n; i += x.spacing {
			var hash uint64
			for _, t := range tokens[i : i+anchorSize] {
				hash = roll(hash, t)
			}
			entry, check := x.slot(hash)
			*entry = check<<numberBits | (first + uint64(i))
		}
		if err == nil {
			err = x.ctx.Err()
		}
	}
	return err
}

// find returns the number of a token that probably begins a run with this hash.
func (x *index) find(hash uint64) (number int64, ok bool) {
	entry, check := x.slot(hash)
	return int64(*entry % (1 << numberBits)), *entry>>numberBits == check
}

// readChunk reads the first tokens of a chunk.
func (x *index) readChunk(c chunk, tokens []token) {
	if int(c.layer) != x.layer {
		x.layer = int(c.layer)
		x.reader.open(x.layers[x.layer])
	}
	if x.err == nil {
		x.err = x.reader.seek(c.place)
	}
	if x.err == nil {
		_, x.err = x.reader.read(tokens, x.ctx.Err)
	}
}

// from returns the tokens from this one to the end of its chunk. They are valid until the next call.
func (x *index) from(number int64) []token {
	i := number / chunkSize
	if number < 0 || i >= int64(len(x.chunks)) || x.err != nil {
		return nil
	}
	d := &x.decoded[i%cachedChunks]
	if d.tokens == nil || d.number != i {
		if d.tokens == nil {
			d.tokens = make([]token, chunkSize)
		}
		d.number, d.tokens = i, d.tokens[:x.chunks[i].size]
		x.readChunk(x.chunks[i], d.tokens)
	}
	return d.tokens[min(int(number%chunkSize), len(d.tokens)):]
}

// layerOf returns which layer has a token.
func (x *index) layerOf(number int64) int32 { return x.chunks[number/chunkSize].layer }

// placeOf returns the place of a token, as if the layers were one file.
func (x *index) placeOf(number int64) place {
	var before [chunkSize]token
	x.readChunk(x.chunks[number/chunkSize], before[:number%chunkSize])
	at := x.reader.place
	for _, l := range x.layers[:x.layer] {
		at.block, at.pos = at.block+8*l.Size, at.pos+8*l.Size
	}
	return at
}

// headerOf returns the header of the block that has a token.
func (x *index) headerOf(number int64) (header []byte, bits int64) {
	var tokens [chunkSize]token
	x.readChunk(x.chunks[number/chunkSize], tokens[:number%chunkSize+1])
	if x.err == nil {
		header, x.err = x.reader.appendBits(nil, x.reader.block, x.reader.first)
	}
	return header, x.reader.first - x.reader.block
}
