package cache

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// audit compares the index of the disk tier with its files, after all delayed work is done.
func audit(d *disk.Store) error {
	var used, pinned int64
	entries := 0
	err := filepath.WalkDir(d.Root, func(path string, f fs.DirEntry, err error) error {
		if err != nil || f.IsDir() || filepath.Dir(path) == d.Root || filepath.Dir(path) == d.In("pins") {
			return err
		}
		if base, isMap := strings.CutSuffix(path, disk.MapSuffix); isMap {
			_, err := os.Lstat(base)
			return err
		}
		fi, err := f.Info()
		if err != nil {
			return err
		}
		k, unfinished := fileKey(path)
		size := d.SizeOf(k)
		if !d.Has(k) || size != fi.Size() && !unfinished {
			return fmt.Errorf("%s has %d bytes; its entry has %d (%v)", path, fi.Size(), size, d.Has(k))
		}
		used += size
		if !unfinished && d.Pins(k.Digest) > 0 {
			pinned += size
		}
		entries++
		if unfinished {
			_, err = os.Lstat(path + disk.MapSuffix)
		}
		return err
	})
	sums := d.Sums()
	if err == nil && (entries != sums.Entries || used != sums.Used || pinned != sums.Pinned || used > sums.Budget) {
		err = fmt.Errorf("%d files have %d bytes, %d of them pinned; the index has %+v", entries, used, pinned, sums)
	}
	return err
}

// fileKey returns the key of the file at path, or one that is never stored.
func fileKey(path string) (k disk.Key, unfinished bool) {
	name, mark, unfinished := strings.Cut(filepath.Base(path), "-")
	mark, _, _ = strings.Cut(mark, ".")
	k.Partial, _ = strconv.ParseUint(mark, 16, 64)
	alg := filepath.Base(filepath.Dir(path))
	if !unfinished {
		alg = filepath.Base(filepath.Dir(filepath.Dir(path)))
	}
	k.Digest, _ = ParseDigest(alg + ":" + name)
	return k, unfinished
}
