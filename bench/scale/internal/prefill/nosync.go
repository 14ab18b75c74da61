package prefill

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

// noSync is the file system without its syncs.
type noSync struct{}

// file hides the methods of os.File that the store would use to sync it.
type file struct {
	io.Reader
	io.Seeker
	io.ReaderAt
	io.WriterAt
	io.Closer
	stat func() (fs.FileInfo, error)
}

func (f file) Stat() (fs.FileInfo, error) { return f.stat() }
func (file) Sync() error                  { return nil }

func (noSync) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return file{f, f, f, f, f, f.Stat}, nil
}

func (noSync) Rename(from, to string) error                { return os.Rename(from, to) }
func (noSync) Remove(name string) error                    { return os.RemoveAll(name) }
func (noSync) MkdirAll(dir string, perm fs.FileMode) error { return os.MkdirAll(dir, perm) }
func (noSync) ReadDir(dir string) ([]fs.DirEntry, error)   { return os.ReadDir(dir) }
func (noSync) Lstat(name string) (fs.FileInfo, error)      { return os.Lstat(filepath.Clean(name)) }
func (noSync) SyncFS(cache.File) error                     { return nil }
func (noSync) CheckInterval() time.Duration                { return 0 }
func (noSync) Space(string) (free, total int64, err error) { return 1 << 40, 1 << 40, nil }
