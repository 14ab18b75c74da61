package replay

import (
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// sizesOnly is a file system with real directories, and files that have a size and no bytes. It is for one goroutine.
type sizesOnly struct {
	disk.OS
	sizes map[string]int64
}

func (s *sizesOnly) OpenFile(name string, flag int, _ fs.FileMode) (disk.File, error) {
	size, ok := s.sizes[name]
	if !ok && flag&os.O_CREATE == 0 {
		if fi, err := os.Stat(name); err == nil && fi.IsDir() {
			return &file{fs: s, name: name}, nil
		}
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	s.sizes[name] = size
	return &file{fs: s, name: name}, nil
}

func (s *sizesOnly) Rename(from, to string) error {
	size, ok := s.sizes[from]
	if !ok {
		return &fs.PathError{Op: "rename", Path: from, Err: fs.ErrNotExist}
	}
	delete(s.sizes, from)
	s.sizes[to] = size
	return nil
}

func (s *sizesOnly) Remove(name string) error {
	delete(s.sizes, name)
	return nil
}

func (s *sizesOnly) Lstat(name string) (fs.FileInfo, error) {
	if size, ok := s.sizes[name]; ok {
		return info(size), nil
	}
	return s.OS.Lstat(name)
}

func (*sizesOnly) SyncFS(disk.File) error { return nil }

// Space says that there is always enough, so that the budget alone counts.
func (*sizesOnly) Space(string) (free, total int64, err error) { return 1 << 60, 1 << 60, nil }

// file is an open file. Its bytes are zeros that nobody reads.
type file struct {
	fs   *sizesOnly
	name string
}

func (*file) Read([]byte) (int, error)             { return 0, io.EOF }
func (*file) ReadAt([]byte, int64) (int, error)    { return 0, io.EOF }
func (*file) Seek(off int64, _ int) (int64, error) { return off, nil }
func (*file) Close() error                         { return nil }
func (*file) Sync() error                          { return nil }
func (f *file) Stat() (fs.FileInfo, error)         { return info(f.fs.sizes[f.name]), nil }
func (f *file) WriteAt(p []byte, off int64) (int, error) {
	f.fs.sizes[f.name] = max(f.fs.sizes[f.name], off+int64(len(p)))
	return len(p), nil
}

// info describes a regular file of a size.
type info int64

func (info) Name() string       { return "" }
func (i info) Size() int64      { return int64(i) }
func (info) Mode() fs.FileMode  { return 0o600 }
func (info) ModTime() time.Time { return time.Time{} }
func (info) IsDir() bool        { return false }
func (info) Sys() any           { return nil }
