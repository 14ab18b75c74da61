package main

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/replay"
)

// replayOnDisk sends pulls through tidepool's own disk tier, and returns what it had to download.
func replayOnDisk(pulls []pull, budget int64, ranksImages bool) (misses []request, err error) {
	dir, err := os.MkdirTemp("", "policy-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	disk, err := replay.New(context.Background(), dir, budget)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	objects := map[content.Digest]request{}
	for _, p := range pulls {
		disk.SetBulk(p.isBulk)
		var image []content.Digest
		for _, r := range p.parts {
			d := content.Sum(binary.LittleEndian.AppendUint64(nil, uint64(r.object)))
			objects[d] = r
			image = append(image, d)
			hit, err := disk.Request(d, r.size)
			if err != nil {
				return nil, err
			}
			if !hit {
				misses = append(misses, r)
			}
		}
		if !ranksImages {
			continue
		}
		completed, err := disk.Pulled(time.Unix(0, 0).Add(p.at), image...)
		if err != nil {
			return nil, err
		}
		for _, d := range completed {
			misses = append(misses, objects[d])
		}
	}
	return misses, nil
}
