package bundle

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// MinPart is the size of the smallest parts that a bundle can be cut into, in bytes.
const MinPart = 1 << 20

// incomplete ends the name of a file that is still being written.
const incomplete = ".incomplete"

// volume is the file that a bundle is in, or the sequence of numbered files.
type volume struct {
	name     string // as the user gave it: site.tar
	numbered bool   // the files are site.tar.001 and so on
	part     int64  // the size of each of these but the last; 0: not known yet, or there is one file
}

func newVolume(name string, part int64) volume { return volume{name, part > 0, part} }

// file returns the name of the n-th file, from 0.
func (v volume) file(n int64) string {
	if !v.numbered {
		return v.name
	}
	return fmt.Sprintf("%s.%03d", v.name, n+1)
}

// at returns the file of a byte, the place in it, and how many bytes that file can have from there.
func (v volume) at(off int64) (n, inside, room int64) {
	if v.part == 0 {
		return 0, off, 1 << 62
	}
	return off / v.part, off % v.part, v.part - off%v.part
}

// span returns the names of the files that have the bytes from off to end.
func (v volume) span(off, end int64) (names []string) {
	for {
		n, _, room := v.at(off)
		names = append(names, v.file(n))
		if off += room; off >= end {
			return names
		}
	}
}

// existing returns the names of the numbered files that are there.
func (v volume) existing() (names []string) {
	all, _ := filepath.Glob(globSafe(v.name) + ".[0-9][0-9][0-9]*") // the pattern is well formed
	for _, name := range all {
		digits := strings.TrimSuffix(strings.TrimPrefix(name, v.name+"."), incomplete)
		if !strings.ContainsFunc(digits, func(r rune) bool { return r < '0' || r > '9' }) {
			names = append(names, name)
		}
	}
	return names
}

// globSafe returns a pattern that matches only name.
func globSafe(name string) string {
	return strings.NewReplacer(`[`, `[[]`, `*`, `[*]`, `?`, `[?]`).Replace(name)
}

// PartError says that a file of a bundle is missing or cannot be read.
type PartError struct {
	File string
	Err  error
}

func (e *PartError) Error() string {
	if errors.Is(e.Err, fs.ErrNotExist) {
		return e.File + " is missing"
	}
	return e.File + ": " + e.Err.Error()
}

func (e *PartError) Unwrap() error { return e.Err }

func (e *PartError) sameFile(err error) bool {
	other, ok := errors.AsType[*PartError](err)
	return ok && other.File == e.File
}

// volumeReader reads a volume as one file. It is safe for concurrent use.
type volumeReader struct {
	volume
	files []*os.File // nil: missing
	sizes []int64

	mu     sync.Mutex        // guards summed
	summed map[string]string // checksums of files that were read because something in them is damaged
}

// openVolume opens a bundle: site.tar, or site.tar.001 and the following files by either name.
func openVolume(name string) (*volumeReader, error) {
	fi, err := os.Stat(name)
	base, numbered := strings.CutSuffix(name, ".001")
	if errors.Is(err, fs.ErrNotExist) {
		if _, e := os.Stat(name + ".001"); e == nil {
			base, numbered, err = name, true, nil
		}
	}
	switch {
	case err != nil:
		return nil, err
	case !numbered && !fi.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file: copy the bundle to a file first", name)
	}
	v := &volumeReader{name: base, numbered: numbered, summed: map[string]string{}}
	return v, v.open(1)
}

// open opens the first count files.
func (v *volumeReader) open(count int64) error {
	for n := int64(len(v.files)); n < count; n++ {
		f, err := os.Open(v.file(n))
		var size int64
		if err == nil {
			var fi fs.FileInfo
			if fi, err = f.Stat(); err == nil {
				size = fi.Size()
			}
		}
		if err != nil && n == 0 {
			return &PartError{v.file(0), err}
		}
		v.files, v.sizes = append(v.files, f), append(v.sizes, size)
	}
	return nil
}

// expect opens all files of a bundle of a size that is cut into parts.
func (v *volumeReader) expect(size, part int64) error {
	if v.numbered != (part > 0) {
		return fmt.Errorf("%s is not the name that it was written with: a single file has no number, and parts end in .001 and so on", v.file(0))
	}
	v.part = part
	last, _, _ := v.at(size - 1)
	return v.open(last + 1)
}

// ReadAt reads across files. A missing file is a PartError.
func (v *volumeReader) ReadAt(b []byte, off int64) (done int, err error) {
	for len(b) > 0 {
		n, inside, room := v.at(off)
		if n >= int64(len(v.files)) {
			return done, io.EOF
		}
		if v.files[n] == nil {
			return done, &PartError{v.file(n), fs.ErrNotExist}
		}
		got, err := v.files[n].ReadAt(b[:min(int64(len(b)), room)], inside)
		done, off, b = done+got, off+int64(got), b[got:]
		switch {
		case errors.Is(err, io.EOF) && len(b) > 0 && int64(got) < room:
			return done, &PartError{v.file(n), fmt.Errorf("it ends after %d bytes: %w", v.sizes[n], io.ErrUnexpectedEOF)}
		case err != nil && !errors.Is(err, io.EOF):
			return done, &PartError{v.file(n), err}
		}
	}
	return done, nil
}

// check returns what is missing in the files of a bundle of a size, without reading them, and how many bytes they have
// beyond it.
func (v *volumeReader) check(size int64) (faults []error, extra int64) {
	for i, f := range v.files {
		n, want := int64(i), size
		if v.part > 0 {
			want = min(v.part, size-n*v.part)
		}
		switch {
		case f == nil:
			faults = append(faults, &PartError{v.file(n), fs.ErrNotExist})
		case v.sizes[i] != want:
			faults = append(faults, &PartError{v.file(n), fmt.Errorf("it has %d bytes instead of %d", v.sizes[i], want)})
		}
		extra += max(0, v.sizes[i]-want)
	}
	return faults, extra
}

// Close closes all files.
func (v *volumeReader) Close() error {
	var errs []error
	for _, f := range slices.DeleteFunc(v.files, func(f *os.File) bool { return f == nil }) {
		errs = append(errs, f.Close())
	}
	return errors.Join(errs...)
}

// damaged returns the files among those with the bytes from off to end that do not have their checksum. Without checksums
// it returns all.
func (v *volumeReader) damaged(off, end int64) (names []string) {
	all := v.span(off, end)
	sums := v.readSums()
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, name := range all {
		if v.summed[name] == "" {
			v.summed[name] = fileSum(name)
		}
		if sum, ok := sums[filepath.Base(name)]; !ok || sum != v.summed[name] {
			names = append(names, name)
		}
	}
	if names == nil {
		return all // read again after a passing fault
	}
	return names
}

// readSums reads the checksums of the parts, by the names of their files.
func (v *volumeReader) readSums() map[string]string {
	sums := map[string]string{}
	if !v.numbered {
		return sums
	}
	text, err := textfile.Read(v.name + sumsEnd)
	if err != nil {
		return sums // it need not have been carried
	}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 2 {
			sums[strings.TrimPrefix(f[1], "*")] = f[0]
		}
	}
	return sums
}

// fileSum returns the checksum of a file; empty if it cannot be read.
func fileSum(name string) string {
	f, err := os.Open(name)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return ""
	}
	return hex.EncodeToString(sum.Sum(nil))
}
