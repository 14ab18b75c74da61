package bundle

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// files are the regular files of an archive or a directory, by their paths. They are read where they lie.
type files struct {
	all   map[string]*io.SectionReader
	close func() error

	tooLarge       error                // about the first file that read has skipped for its size
	unreadable     map[string]error     // directories, and the links of a registry that cannot be followed
	tagTimes       map[string]time.Time // when the files that hold a registry's tags were written
	isFromOCMirror bool
}

// ocMirrorDir is the directory that oc-mirror adds to the files of a registry.
const ocMirrorDir = "working-dir"

var errUnfollowedLink = errors.New("it is a link that cannot be followed: bind-mount its target in its place, or import a copy made with cp -aL")

func newFiles(close func() error) *files {
	return &files{all: map[string]*io.SectionReader{}, close: close, unreadable: map[string]error{}, tagTimes: map[string]time.Time{}}
}

func (f *files) add(name string, r *io.SectionReader, modified time.Time) {
	f.all[name] = r
	if strings.HasSuffix(name, "/current/link") {
		f.tagTimes[name] = modified
	}
}

// maxFiles is the number of files that an archive may have. A registry's storage has some for each layer.
const maxFiles = 5_000_000

// nameAllowance is the length of names, in bytes, for which an entry of an archive counts as one file. Longer names count as several,
// because they stay in memory and compress to almost nothing.
const nameAllowance = 512

// openFiles opens an archive or a directory that another tool wrote.
func openFiles(name string) (*files, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if fi.IsDir() {
		return openDir(name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	all, err := scanTar(f, maxFiles)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return all, nil
}

// get returns a file; nil if there is none.
func (f *files) get(name string) *io.SectionReader {
	r := f.all[name]
	if r == nil {
		return nil
	}
	return io.NewSectionReader(r, 0, r.Size())
}

// read returns the content of a small file; nil if there is none that is small.
func (f *files) read(name string) []byte {
	r := f.get(name)
	if r == nil {
		return nil
	}
	if r.Size() > maxHeadFile {
		f.tooLarge = cmp.Or(f.tooLarge, fmt.Errorf("its file %.80q is larger than the limit of %d MiB: split the images among several archives",
			name, maxHeadFile>>20))
		return nil
	}
	b, err := io.ReadAll(r)
	if err != nil {
		return nil
	}
	return b
}

// scanTar finds the files of an archive. Links lead only to other files of it.
func scanTar(f *os.File, limit int) (*files, error) {
	found, links := newFiles(f.Close), map[string]string{}
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}
	count := 0
	for off := int64(0); ; {
		h, n, err := readHeader(f, off)
		if errors.Is(err, io.EOF) && (off <= fi.Size() || !fi.Mode().IsRegular()) {
			break
		}
		if err != nil && off == 0 {
			return nil, errNoArchive
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return nil, fmt.Errorf("%w after %d bytes: copy it again, and check that the medium can hold a file of its size",
				errTruncated, fi.Size())
		case err != nil:
			return nil, fmt.Errorf("it is corrupt at byte %d: %w", off, err)
		case h.Size > maxObject:
			return nil, fmt.Errorf("it is corrupt at byte %d: %.80q claims to have %d bytes", off, h.Name, h.Size)
		}
		if h.Typeflag != tar.TypeDir {
			count += 1 + (len(h.Name)+len(h.Linkname))/nameAllowance
		}
		if count > limit {
			return nil, fmt.Errorf("it has more than %d files", limit)
		}
		name := path.Clean("/" + h.Name)[1:]
		switch h.Typeflag {
		case tar.TypeReg:
			found.add(name, io.NewSectionReader(f, off+n, h.Size), h.ModTime)
			n += h.Size + padding(h.Size)
		case tar.TypeSymlink:
			links[name] = path.Clean("/" + path.Join(path.Dir(name), h.Linkname))[1:]
		case tar.TypeLink:
			links[name] = path.Clean("/" + h.Linkname)[1:]
		}
		off += n
	}
	for name, to := range links {
		if r := found.all[to]; r != nil {
			found.add(name, r, found.tagTimes[to])
		} else if registryPath.MatchString(name) {
			found.unreadable[name] = errUnfollowedLink
		}
	}
	return found, nil
}

// enterSoleArchive makes a directory the top if only it has an image layout or the files of docker save, as after tar cf app.tar app.
func (f *files) enterSoleArchive() {
	dirs := map[string]bool{}
	for _, name := range slices.Concat(f.lookUp("oci-layout"), f.lookUp("repositories")) {
		dirs[path.Dir(name)] = true
	}
	if len(dirs) != 1 || dirs["."] || f.all["index.json"] != nil || f.all["manifest.json"] != nil {
		return
	}
	for dir := range dirs {
		if f.all[dir+"/index.json"] == nil && f.all[dir+"/manifest.json"] == nil {
			return
		}
		inside := map[string]*io.SectionReader{}
		for name, r := range f.all {
			if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
				inside[rest] = r
			}
		}
		f.all = inside
	}
}

// lookUp returns the names of files that end with a path.
func (f *files) lookUp(end string) (names []string) {
	for name := range f.all {
		if name == end || strings.HasSuffix(name, "/"+end) {
			names = append(names, name)
		}
	}
	return names
}
