package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/internal/testmode"
)

// FS has the file system operations of the disk tier. Tests replace it by one that has no space, fails, or crashes at
// the n-th operation. Names are paths as in package os.
type FS interface {
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	Rename(from, to string) error
	Remove(name string) error // removes a file, or anything else with that name; no error if there is nothing
	MkdirAll(dir string, perm fs.FileMode) error
	ReadDir(dir string) ([]fs.DirEntry, error)
	Lstat(name string) (fs.FileInfo, error)
	SyncFS(f File) error                             // syncs all data that was written to f's file system
	Space(dir string) (free, total int64, err error) // in bytes

	// CheckInterval is the least time between two checks of the disk; 0: the usual one. A simulated disk that neither fills up nor fails
	// asks for fewer checks, so that months of virtual time pass quickly.
	CheckInterval() time.Duration
}

// File is an open file. If it is an *os.File, its bytes are sent with sendfile.
type File interface {
	io.Reader
	io.Seeker
	io.ReaderAt
	io.WriterAt
	io.Closer
	Stat() (fs.FileInfo, error)
	Sync() error
}

// OS is the file system of the operating system.
type OS struct{}

// OpenFile never follows a symbolic link and never waits for the other end of a pipe. The store has only regular files,
// so anything else was not created by tidepool.
func (OS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := os.OpenFile(name, flag|system.NoFollow|system.NonBlock, perm)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (OS) Rename(from, to string) error                { return os.Rename(from, to) }
func (OS) MkdirAll(dir string, perm fs.FileMode) error { return os.MkdirAll(dir, perm) }
func (OS) Lstat(name string) (fs.FileInfo, error)      { return os.Lstat(name) }

func (OS) Remove(name string) error {
	err := os.Remove(name)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil
	case errors.Is(err, syscall.ENOTEMPTY), errors.Is(err, syscall.EEXIST):
		return os.RemoveAll(name)
	}
	return err
}

// ReadDir lists a directory in no particular order. It does not wait if there is a pipe instead of a directory.
func (OS) ReadDir(dir string) ([]fs.DirEntry, error) {
	f, err := os.OpenFile(dir, os.O_RDONLY|system.Directory, 0)
	if err != nil {
		return nil, err
	}
	list, err := f.ReadDir(-1)
	return list, errors.Join(err, f.Close())
}

func (OS) SyncFS(f File) error {
	d, ok := f.(system.Descriptor)
	if !ok {
		return fmt.Errorf("syncfs: %w", errors.ErrUnsupported)
	}
	return system.SyncFS(d)
}

func (OS) CheckInterval() time.Duration { return 0 }

func (OS) Space(dir string) (free, total int64, err error) {
	free, total, err = system.Space(dir)
	free, total = testmode.DiskSpace(free, total)
	return free, total, err
}
