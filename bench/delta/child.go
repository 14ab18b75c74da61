package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// childWord is the first argument of a process that makes or applies one delta, so that the kernel counts its time and memory.
const childWord = "child"

var codec = cache.DeltaCodec{Format: 2}

// child takes the digest and the size of the new layer, and then make DELTA NEW OLD, or apply DELTA - OLD, which prints the digest.
func child(args []string) (err error) {
	if len(args) != 6 {
		return errors.New("it takes DIGEST SIZE make|apply DELTA NEW OLD")
	}
	var target cache.DeltaTarget
	if target.Digest, err = content.ParseDigest(args[0]); err != nil {
		return err
	}
	if target.Size, err = strconv.ParseInt(args[1], 10, 64); err != nil {
		return err
	}
	var old cache.DeltaLayer
	if old.Size, err = sizeOf(args[5]); err != nil {
		return err
	}
	if old.ReaderAt, err = os.Open(args[5]); err != nil {
		return err
	}
	if args[2] == "make" {
		return makeDelta(args[3], args[4], target, old)
	}
	delta, err := os.Open(args[3])
	if err != nil {
		return err
	}
	sum := target.Digest.Hash()
	err = codec.Apply(context.Background(), sum, delta, target, []cache.DeltaLayer{old})
	fmt.Printf("sha256:%x\n", sum.Sum(nil))
	return err
}

func makeDelta(file, layer string, target cache.DeltaTarget, old cache.DeltaLayer) error {
	from, err := os.Open(layer)
	if err != nil {
		return err
	}
	to, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(codec.Make(context.Background(), to, from, target, []cache.DeltaLayer{old}), to.Close())
}
