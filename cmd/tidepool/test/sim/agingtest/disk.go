package agingtest

import (
	"io/fs"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

// SteadyDisk is a cache.FS for weeks of virtual time. It never syncs, and neither fills up nor fails, so that its free space need not be
// checked every few seconds.
type SteadyDisk struct{}

func (SteadyDisk) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

func (SteadyDisk) Rename(from, to string) error                { return os.Rename(from, to) }
func (SteadyDisk) Remove(name string) error                    { return os.RemoveAll(name) }
func (SteadyDisk) MkdirAll(dir string, perm fs.FileMode) error { return os.MkdirAll(dir, perm) }
func (SteadyDisk) ReadDir(dir string) ([]fs.DirEntry, error)   { return os.ReadDir(dir) }
func (SteadyDisk) Lstat(name string) (fs.FileInfo, error)      { return os.Lstat(name) }
func (SteadyDisk) SyncFS(cache.File) error                     { return nil }
func (SteadyDisk) Space(string) (free, total int64, err error) { return 64 << 30, 100 << 30, nil }
func (SteadyDisk) CheckInterval() time.Duration                { return time.Hour }

type unsyncedFile struct{ *os.File }

func (unsyncedFile) Sync() error { return nil }

// Fd hides the descriptor, so that nothing syncs through it.
func (unsyncedFile) Fd() {}
