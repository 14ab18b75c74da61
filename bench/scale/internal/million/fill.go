package million

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	registry = "many.test"
	repo     = "lib/app"
)

// blob returns the content of the n-th blob. Directories kept with -data depend on the exact text.
func blob(n int) []byte { return fmt.Appendf(nil, "blob %d of bench/million\n", n) }

// fill writes the data directory that a server leaves behind after pulling n blobs: their files, and the records of the upstream's
// permission to serve them. Pulling them would take ten times as long.
func fill(dir string, n int) error {
	store := filepath.Join(dir, "store")
	digests := make([]content.Digest, n)
	for i := range digests {
		digests[i] = content.Sum(blob(i))
	}
	for i := range 256 {
		if err := os.MkdirAll(filepath.Join(store, "blobs", "sha256", fmt.Sprintf("%02x", i)), 0o700); err != nil {
			return err
		}
	}
	for i, d := range digests {
		if err := os.WriteFile(filepath.Join(store, "blobs", "sha256", d.Hex()[:2], d.Hex()), blob(i), 0o600); err != nil {
			return err
		}
	}
	return errors.Join(
		os.WriteFile(filepath.Join(store, "FORMAT"), []byte("1\n"), 0o600),
		record(filepath.Join(store, "facts.db"), digests),
		os.WriteFile(filepath.Join(store, "CLEAN"), nil, 0o600),
	)
}

// record writes the permissions for blobs, and the registry's proofs that it has them.
func record(path string, digests []content.Digest) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		return err
	}
	order := make([]int, len(digests)) // a database is written faster in the order of its keys
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return strings.Compare(digests[a].Key(), digests[b].Key()) })
	now := binary.LittleEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))
	for _, in := range []string{"", repo} {
		for part := range slices.Chunk(order, 10_000) {
			err := db.Update(func(tx *bbolt.Tx) error {
				b, err := tx.CreateBucketIfNotExists([]byte("facts"))
				if err != nil {
					return err
				}
				b.FillPercent = 0.9 // the keys are in order
				for _, i := range part {
					key := []byte("l" + registry + "\x00" + in + "\x00" + "0" + digests[i].Key())
					value := binary.LittleEndian.AppendUint64(slices.Clone(now), uint64(len(blob(i))))
					table := crc32.MakeTable(crc32.Castagnoli)
					sum := crc32.Update(crc32.Checksum(key, table), table, value)
					if err := b.Put(key, binary.LittleEndian.AppendUint32(value, sum)); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				return errors.Join(err, db.Close())
			}
		}
	}
	return errors.Join(db.Sync(), db.Close())
}
