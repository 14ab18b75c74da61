// Package disktest has a file system for simulations.
package disktest

import (
	"io/fs"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// Steady is the machine's file system as a cache.FS of a constant size. It never syncs, which proves nothing to a process that lives on.
type Steady struct {
	disk.OS
	CheckEvery time.Duration // 0: as often as a real disk, which is too slow for weeks of virtual time
}

func (s Steady) OpenFile(name string, flag int, perm fs.FileMode) (disk.File, error) {
	f, err := s.OS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f.(*os.File)}, nil
}

func (Steady) ReadDir(dir string) ([]fs.DirEntry, error)   { return os.ReadDir(dir) } // sorted, so that a seed repeats
func (Steady) SyncFS(disk.File) error                      { return nil }
func (Steady) Space(string) (free, total int64, err error) { return 64 << 30, 100 << 30, nil }
func (s Steady) CheckInterval() time.Duration              { return s.CheckEvery }

type unsyncedFile struct{ *os.File }

func (unsyncedFile) Sync() error { return nil }

// Fd hides the descriptor, so that nothing syncs through it.
func (unsyncedFile) Fd() {}
