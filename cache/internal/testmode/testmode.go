// Package testmode holds the settings that make the cache's tests fast and independent of the host's disk.
package testmode

// CheapHashes makes the cache hash credentials with the least memory that argon2id allows. Only tunetest sets it.
var CheapHashes bool

// BeforeSecretRead, unless it is nil, is called before a secret file is looked at. Only tunetest sets it.
var BeforeSecretRead func(name string)

// SmallDisk, unless it is empty, makes large file systems appear to have at most maxDiskSize bytes. It is a string so that the linker
// can set it in the binary that tests build; tunetest sets it in the test process. Releases leave it empty.
//
// The store leaves up to 10 GiB of a file system free, so it would store nothing on a large disk with 8 GiB available, although that
// is plenty for any test.
var SmallDisk string

const maxDiskSize = 20 << 30 // of which 1 GiB stays free

// DiskSpace returns the free and total bytes of a file system as the store should see them.
func DiskSpace(free, total int64) (int64, int64) {
	if SmallDisk == "" {
		return free, total
	}
	return min(free, maxDiskSize), min(total, maxDiskSize)
}
