package main

import (
	"bufio"
	"fmt"
	"math"
	"os"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/tidepool-oci/tidepool/cache/base/compressed"
)

// request is a GET of a trace. Equal content has the same number.
type request struct {
	object     int
	size       int64
	isManifest bool
}

// readTrace returns the requests for blobs and manifests in a file with a path in each line: v2/NAME/blobs/DIGEST or
// v2/NAME/manifests/REFERENCE. The file may be compressed with zstd. seed chooses other sizes.
func readTrace(file, seed string) (all []request, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	in, err := compressed.Open(bufio.NewReader(f))
	if err != nil {
		return nil, err
	}
	numbers := map[string]int{}
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		name, size := strings.TrimSpace(lines.Text()), int64(manifestSize)
		parts := strings.Split(name, "/")
		switch n := len(parts); {
		case n >= 4 && parts[n-2] == "blobs":
			name = parts[n-1] // it is the same blob in all repositories
			size = sizeAt(float64(xxhash.Sum64String(seed+name)) / (1 << 64))
		case n < 4 || parts[n-2] != "manifests":
			continue
		}
		if _, ok := numbers[name]; !ok {
			numbers[name] = len(numbers)
		}
		all = append(all, request{numbers[name], size, parts[len(parts)-2] == "manifests"})
	}
	if len(all) == 0 && lines.Err() == nil {
		return nil, fmt.Errorf("%s has no requests for blobs or manifests", file)
	}
	return all, lines.Err()
}

// manifestSize is a typical size.
const manifestSize = 2 << 10

// quantiles are sizes of blobs, by GET, in the trace of a public registry (Anwar and others, FAST 2018; SNIA IOTTA). Sizes
// between two of them are log-uniform, or Pareto with this exponent.
var quantiles = []struct{ share, size, exponent float64 }{
	{0, 32, 0}, {0.25, 443, 0}, {0.5, 7850, 0}, {0.65, 1.05e6, 0}, {0.8, 9.6e6, 0}, {0.93954, 64 << 20, 0},
	{0.994788, 256 << 20, 2}, {0.999455, 1 << 30, 1.5}, {1, 6.4e9, 1},
}

// sizeAt returns the size that a share of the GETs does not exceed.
func sizeAt(share float64) int64 {
	i := 1
	for quantiles[i].share < share {
		i++
	}
	from, to := quantiles[i-1], quantiles[i]
	part, ratio := (share-from.share)/(to.share-from.share), to.size/from.size
	if to.exponent == 0 {
		return int64(from.size * math.Pow(ratio, part))
	}
	return int64(from.size * math.Pow(1-part*(1-math.Pow(ratio, -to.exponent)), -1/to.exponent))
}
