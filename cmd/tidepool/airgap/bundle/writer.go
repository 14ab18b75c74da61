package bundle

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// sumsEnd ends the name of the file with the checksums of the parts. sha256sum -c reads it.
const sumsEnd = ".sha256"

// volumeWriter writes a volume from its beginning to its end. A file has its final name when it is complete and durable.
type volumeWriter struct {
	volume
	stream io.Writer // takes the place of the volume; nil: there is none
	off    int64     // of the next byte
	stored int64     // bytes that an earlier run left, from the beginning
	f      *os.File
	sum    hash.Hash // of the current part
	sums   strings.Builder

	isPrivate bool // only the owner may read the files, because a backup has every private image
}

// unfinished returns the number of bytes that an earlier run left of a volume.
func unfinished(v volume) (size int64) {
	for n := int64(0); ; n++ {
		name := v.file(n) + incomplete
		fi, err := os.Stat(name)
		if err != nil && v.numbered {
			fi, err = os.Stat(v.file(n))
		}
		if err != nil {
			return size
		}
		size += fi.Size()
		if !v.numbered || fi.Size() < v.part {
			return size
		}
	}
}

// clear removes what an earlier run left of a volume.
func (v volume) clear() error {
	names := []string{v.name + incomplete}
	if v.numbered {
		names = append(v.existing(), v.name+sumsEnd)
	}
	for _, name := range names {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// next opens the file for the next byte, and returns how many bytes it can have from there.
func (w *volumeWriter) next() (inside, room int64, err error) {
	n, inside, room := w.at(w.off)
	if w.f != nil {
		return inside, room, nil
	}
	name := w.file(n)
	if _, err := os.Stat(name); !w.numbered || err != nil || w.off >= w.stored {
		name += incomplete
	}
	w.sum = sha256.New()
	mode := fs.FileMode(0o644)
	if w.isPrivate {
		mode = 0o600
		_ = os.Chmod(name, mode) // an interrupted run of an earlier version may have left it readable
	}
	w.f, err = os.OpenFile(name, os.O_RDWR|os.O_CREATE, mode)
	return inside, room, err
}

// Write writes at the current place.
func (w *volumeWriter) Write(b []byte) (done int, err error) {
	if w.stream != nil {
		done, err = w.stream.Write(b)
		w.off += int64(done)
		return done, err
	}
	for len(b) > 0 {
		inside, room, err := w.next()
		if err != nil {
			return done, err
		}
		n, err := w.f.WriteAt(b[:min(int64(len(b)), room)], inside)
		if err := w.advance(b[:n], room); err != nil {
			return done, err
		}
		done, b = done+n, b[n:]
		if err != nil {
			return done, w.explain(err)
		}
	}
	return done, nil
}

// explain adds advice to an error of a write.
func (w *volumeWriter) explain(err error) error {
	switch {
	case errors.Is(err, syscall.EFBIG):
		return fmt.Errorf("%w: the file system does not support a larger file; split the bundle with --part-size 4GB", err)
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("%w: free up space and run the command again to resume", err)
	}
	return err
}

// advance counts bytes that are in the file, and completes a part that is full.
func (w *volumeWriter) advance(b []byte, room int64) error {
	if w.numbered {
		_, _ = w.sum.Write(b) // a hash takes everything
	}
	w.off += int64(len(b))
	if int64(len(b)) == room {
		return w.complete()
	}
	return nil
}

// keep takes the next n bytes from what an earlier run left, and copies them to a hash.
func (w *volumeWriter) keep(n int64, to hash.Hash) error {
	b := make([]byte, min(n, copyBuffer))
	for n > 0 {
		inside, room, err := w.next()
		if err != nil {
			return err
		}
		got, err := w.f.ReadAt(b[:min(n, room, copyBuffer)], inside)
		if got == 0 && err != nil {
			return err
		}
		_, _ = to.Write(b[:got])
		if err := w.advance(b[:got], room); err != nil {
			return err
		}
		n -= int64(got)
	}
	return nil
}

// copyBuffer is the size of the pieces that are read and written, in bytes.
const copyBuffer = 1 << 20

// complete gives the current file its final name.
func (w *volumeWriter) complete() error {
	n, inside, _ := w.at(w.off - 1)
	final := w.file(n)
	err := w.f.Truncate(inside + 1)
	if err == nil {
		err = w.f.Sync()
	}
	err = errors.Join(err, w.f.Close())
	if name := w.f.Name(); err == nil && name != final {
		err = os.Rename(name, final)
	}
	w.f = nil
	fmt.Fprintf(&w.sums, "%s  %s\n", hex.EncodeToString(w.sum.Sum(nil)), filepath.Base(final))
	return err
}

// finish completes the last file and writes the checksums of the parts.
func (w *volumeWriter) finish() error {
	if w.stream != nil {
		return nil
	}
	if w.f != nil {
		if err := w.complete(); err != nil {
			return err
		}
	}
	if w.numbered {
		if err := system.ReplaceFile(w.name+sumsEnd, []byte(w.sums.String()), 0o644, nil); err != nil {
			return err
		}
	}
	return system.SyncDir(filepath.Dir(w.name))
}

// close closes the current file without completing it.
func (w *volumeWriter) close() error {
	if w.f == nil {
		return nil
	}
	return w.f.Close()
}

var _ io.Writer = (*volumeWriter)(nil)
