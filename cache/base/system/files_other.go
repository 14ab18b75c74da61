//go:build !linux && !darwin && !freebsd

package system

import (
	"errors"
	"io/fs"
	"os"
)

// Serves reports whether a server runs on this system. The commands that ask one run everywhere.
const Serves = false

// Flags for os.OpenFile, of which this system has none.
const NoFollow, NonBlock, Directory = 0, 0, 0

// Space is not known.
func Space(string) (free, total int64, err error) { return 0, 0, errors.ErrUnsupported }

// SyncFS fails.
func SyncFS(Descriptor) error { return errors.ErrUnsupported }

// SyncData makes f durable.
func SyncData(f Descriptor) error { return f.Sync() }

// NoCoreFile does nothing.
func NoCoreFile() error { return nil }

// Lock fails.
func Lock(*os.File) error { return errors.ErrUnsupported }

// Unlock does nothing.
func Unlock(*os.File) {}

// Allocated is how many bytes a file has.
func Allocated(fi fs.FileInfo) int64 { return fi.Size() }

// Owner is not known.
func Owner(fs.FileInfo) (user, group int, ok bool) { return 0, 0, false }

// Look is the state of the file at path; the zero State where there is none.
func Look(path string) State {
	fi, err := os.Stat(path)
	if err != nil {
		return State{}
	}
	return State{size: fi.Size(), modified: fi.ModTime().UnixNano()}
}
