package cluster

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math/bits"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/relay"
)

// Members that receive the same blob at the same time send it to each other in blocks. A member passes a block on as soon as
// it has it, together with the checksum that the owner has made. So a member with faulty memory or a faulty disk is found by
// the next one, and wrong bytes go no further. The blocks are small because each hop costs the time of one.
// If the registry itself sent wrong bytes, the checksums match, so no member is blamed.
//
// A request has one bit for each block, set for those that are wanted. The response has the blocks as they arrive, in any
// order: the number, the checksum, the bytes. The number aliveBlock has no bytes. It says that the member is waiting itself.
const (
	blockSize   = 64 << 10
	blockHeader = 8
	aliveBlock  = 1<<32 - 1
	// maxBlocks is the number of blocks of the largest blob that is passed on. The request for it has 2 MiB.
	maxBlocks = 1 << 24
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errWrongBlock means that a member sent a block that does not match its checksum.
var errWrongBlock = errors.New("a corrupt block")

// blockSet is a set of block numbers, as in a request.
type blockSet []byte

func newBlockSet(size int64) blockSet { return make(blockSet, (blocksOf(size)+7)/8) }

func blocksOf(size int64) int { return int((size + blockSize - 1) / blockSize) }

func (s blockSet) has(i int) bool { return i/8 < len(s) && s[i/8]&(1<<(i%8)) != 0 }
func (s blockSet) add(i int)      { s[i/8] |= 1 << (i % 8) }
func (s blockSet) remove(i int)   { s[i/8] &^= 1 << (i % 8) }

// stripe returns the blocks of one stripe.
func (s blockSet) stripe(stripe int) blockSet {
	mask := byte(0x55) << stripe // every second bit
	part := make(blockSet, len(s))
	for i := range s {
		part[i] = s[i] & mask
	}
	return part
}

func (s blockSet) count() (n int) {
	for _, b := range s {
		n += bits.OnesCount8(b)
	}
	return n
}

// addParts adds all blocks that have bytes of a part.
func (s blockSet) addParts(parts []content.Part, size int64) {
	for _, p := range parts {
		end := min(size, p.Off+p.N)
		for at := p.Off / blockSize; at*blockSize < end; at++ {
			s.add(int(at))
		}
	}
}

// blockRange returns the offset and length of a block.
func blockRange(i int, size int64) (off, n int64) {
	off = int64(i) * blockSize
	return off, min(blockSize, size-off)
}

func putBlockHeader(b []byte, number, sum uint32) {
	binary.BigEndian.PutUint32(b, number)
	binary.BigEndian.PutUint32(b[4:], sum)
}

// readBlock reads the next block into b, which has room for one. n is 0 if the member is waiting itself.
func readBlock(r io.Reader, b []byte, size int64) (number int, sum uint32, n int64, err error) {
	if _, err := io.ReadFull(r, b[:blockHeader]); err != nil {
		return 0, 0, 0, err
	}
	i, sum := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])
	if i == aliveBlock {
		return 0, 0, 0, nil
	}
	if int64(i) >= int64(blocksOf(size)) {
		return 0, 0, 0, errWrongBlock
	}
	_, n = blockRange(int(i), size)
	if _, err := io.ReadFull(r, b[:n]); err != nil {
		return 0, 0, 0, err
	}
	if crc32.Checksum(b[:n], castagnoli) != sum {
		return 0, 0, 0, errWrongBlock
	}
	return int(i), sum, n, nil
}

const _ = uint(2 - relay.Stripes) // blockSet.stripe knows two
