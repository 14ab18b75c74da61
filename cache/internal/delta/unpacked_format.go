package delta

import "github.com/tidepool-oci/tidepool/cache/internal/delta/bytediff"

// UnpackedFormat describes a layer by the difference of its decompressed content. For a zstd layer it adds what is needed to compress
// that again in the same way: the metadata of package zblock, described by its difference from that of the old layers, and the
// sequences, coded by package predict.
//
// After the preamble comes a byte that says how the layer is compressed, and then segments as in format.go, with the streams below. A
// segment has batches, and a batch is some whole blocks. Exported files have deltas, so every later version must read this format.
const (
	uBatches   = iota // for each batch: the sizes of its content and of its metadata
	uSums             // the CRC-32C of each sumSize bytes of the layer, and of the rest
	uSequences        // of all batches
	uContent          // the first of the bytediff.Streams of the content
	uMetadata  = uContent + bytediff.StreamCount

	_ = uint(streams - uMetadata - bytediff.StreamCount) // they fit into a segment
)

// How a layer is compressed.
const (
	uncompressed = iota
	zstdCompressed
)

const (
	// A batch ends at the first block with which it reaches one of these sizes.
	batchContent, batchMetadata = 1 << 20, 128 << 10
	// maxBatch is the limit for the content of a batch, and for its metadata.
	maxBatch = 2 << 20
)

// maxContent returns how much content a layer of some size may have. It bounds the time, and the temporary files.
func maxContent(size int64) int64 { return 64*size + 64<<20 }
