// Package testmode holds the one setting that makes the store's tests independent of the host's disk.
//
// The store leaves the last 5 % of a file system free, so it would store nothing on a 1 TB disk with 40 GB available, although that
// is plenty for any test.
package testmode

// SmallDisk, unless it is empty, makes large file systems appear to have at most maxDiskSize bytes. It is a string so that the linker
// can set it in the binary that tests build; tunetest sets it in the test process. Releases leave it empty.
var SmallDisk string

const maxDiskSize = 20 << 30 // of which 1 GiB stays free

// DiskSpace returns the free and total bytes of a file system as the store should see them.
func DiskSpace(free, total int64) (int64, int64) {
	if SmallDisk == "" {
		return free, total
	}
	return min(free, maxDiskSize), min(total, maxDiskSize)
}
