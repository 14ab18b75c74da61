// Package scratch finds room for the temporary files of an import, also in a container whose root file system is read-only.
package scratch

import (
	"context"
	"fmt"
	"os"
	"strings"
)

type fallbacksKey struct{}

// WithFallbacks names the directories that Create tries if the system's one for temporary files cannot be written.
func WithFallbacks(ctx context.Context, dirs ...string) context.Context {
	return context.WithValue(ctx, fallbacksKey{}, dirs)
}

// systemDir is a variable because tests cannot make /tmp read-only.
var systemDir = os.TempDir

// File is a temporary file.
type File struct {
	*os.File
	isUnlinked bool
}

// Create makes a file whose name begins with a prefix. If $TMPDIR is set, it is there and nowhere else.
func Create(ctx context.Context, prefix string) (*File, error) {
	dirs := []string{systemDir()}
	if fallbacks, ok := ctx.Value(fallbacksKey{}).([]string); ok && os.Getenv("TMPDIR") == "" {
		dirs = append(dirs, fallbacks...)
	}
	var failures []string
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		f, err := os.CreateTemp(dir, prefix)
		if err == nil {
			return &File{File: f}, nil
		}
		failures = append(failures, err.Error())
	}
	return nil, fmt.Errorf("no temporary file can be created (%s): set $TMPDIR to a writable directory", strings.Join(failures, "; "))
}

// Unlink removes the file's name where the system allows that for an open file, so that a killed process leaves nothing behind.
func (f *File) Unlink() { f.isUnlinked = f.isUnlinked || os.Remove(f.Name()) == nil }

// Discard closes and removes the file.
func (f *File) Discard() error {
	err := f.Close()
	if f.isUnlinked {
		return err
	}
	return os.Remove(f.Name())
}
