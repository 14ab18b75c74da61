package bundle

import (
	"archive/tar"
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Bundle is an open bundle. It is read where it lies.
type Bundle struct {
	*List
	Size   int64
	Faults []error // what is wrong with its files, as far as that shows without reading all of it

	files   *volumeReader
	entries []entry
	places  map[content.Digest]entry
	remove  func() error // of a temporary copy; nil: there is none
}

// errNoBundle means that a file has another form.
var errNoBundle = errors.New("it is not a tidepool bundle")

// Open opens a bundle and checks its form and its signature, but not the objects. With trusted keys it must be signed by
// one of them.
func Open(name string, trusted []ed25519.PublicKey) (*Bundle, error) {
	files, err := openVolume(name)
	if err != nil {
		return nil, err
	}
	b := &Bundle{files: files, places: map[content.Digest]entry{}}
	if err := b.open(trusted); err != nil {
		if _, isPart := errors.AsType[*PartError](err); !isPart { // which names its file
			err = fmt.Errorf("%s: %w", name, err)
		}
		return nil, errors.Join(err, files.Close())
	}
	return b, nil
}

// Held returns the images of the bundle.
func (b *Bundle) Held() []Image { return b.Images }

// Verify reads all objects and returns what is damaged.
func (b *Bundle) Verify(moved func(n int)) (faults []error) {
	faults = append(faults, b.Faults...)
	for _, e := range b.entries {
		err := b.Check(e.Digest, moved)
		if part, ok := errors.AsType[*PartError](err); ok && slices.ContainsFunc(faults, part.sameFile) {
			continue // many objects are in one file
		}
		if err != nil {
			faults = append(faults, err)
		}
	}
	return faults
}

// Close closes the files.
func (b *Bundle) Close() error { return closeAll(b.files.Close, b.remove) }

// closeAll closes an archive, and then removes its copy.
func closeAll(closeFiles, remove func() error) error {
	if remove == nil {
		return closeFiles()
	}
	return errors.Join(closeFiles(), remove())
}

func (b *Bundle) open(trusted []ed25519.PublicKey) error {
	list, h, err := readList(b.files)
	if err != nil {
		return err
	}
	if err := checkSignature(list, h.list, h.signature, trusted); err != nil {
		return err
	}
	b.List = list
	b.entries, b.Size = list.entries(h.size)
	if err := b.files.expect(b.Size, list.PartSize); err != nil {
		return err
	}
	faults, extra := b.files.check(b.Size)
	if extra > 0 {
		return fmt.Errorf("it is at least %d bytes longer than its table of contents specifies", extra)
	}
	b.Faults = faults
	for _, e := range b.entries {
		b.places[e.Digest] = e
		if err := b.checkHeader(e); err != nil {
			return err
		}
	}
	return nil
}

// checkHeader returns an error if another file is where an object should be. An unreadable header is a fault, not an
// error: the rest can be used.
func (b *Bundle) checkHeader(e entry) error {
	is := make([]byte, len(e.header))
	if _, err := b.files.ReadAt(is, e.off); err != nil || bytes.Equal(is, e.header) {
		return nil // check has found why it cannot be read
	}
	h, _, err := readHeader(bytes.NewReader(is), 0)
	if err != nil {
		b.Faults = append(b.Faults, b.damage(e))
		return nil
	}
	return fmt.Errorf("it has %q, %d bytes, of type %q, where its table of contents specifies %s: it was changed after it was written",
		h.Name, h.Size, h.Typeflag, blobPath(e.Digest))
}

// damage returns the error for an object that cannot be read, with the file to bring again.
func (b *Bundle) damage(e entry) error {
	return &DamageError{e.Digest, b.files.damaged(e.off, e.next())}
}

// DamageError says that an object of a bundle is damaged.
type DamageError struct {
	Digest content.Digest
	Files  []string // that it is in
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("%s is corrupt: transfer %s again", e.Digest, strings.Join(e.Files, " or "))
}

// Object returns an object's bytes, unverified. It is nil if the bundle does not have the object.
func (b *Bundle) Object(d content.Digest) *io.SectionReader {
	e, ok := b.places[d]
	if !ok {
		return nil
	}
	return io.NewSectionReader(b.files, e.start(), e.Size)
}

// Check reads an object and returns an error if it is damaged.
func (b *Bundle) Check(d content.Digest, moved func(n int)) error {
	isRight, err := verify(b.Object(d), d, moved)
	if part, ok := errors.AsType[*PartError](err); ok {
		return part
	}
	if err != nil || !isRight {
		return b.damage(b.places[d])
	}
	return nil
}

// verify reads an object, and reports whether it has its digest.
func verify(r *io.SectionReader, d content.Digest, moved func(n int)) (isRight bool, err error) {
	sum := d.Hash()
	for buffer := make([]byte, min(r.Size()+1, copyBuffer)); err == nil; {
		var n int
		n, err = r.Read(buffer)
		_, _ = sum.Write(buffer[:n])
		moved(n)
	}
	if !errors.Is(err, io.EOF) {
		return false, err
	}
	return d.Matches(sum), nil
}

// head is what stands before the objects.
type head struct {
	list, signature []byte
	size            int64 // of all of it
}

// maxHeadFile is the size of the largest file before the objects, in bytes.
const maxHeadFile = maxList

// readList reads the list at the beginning of a bundle, and the files after it.
func readList(r io.ReaderAt) (*List, head, error) {
	var h head
	var list *List
	for {
		f, n, err := readHeader(r, h.size)
		if errors.Is(err, io.EOF) && list != nil || err == nil && strings.HasPrefix(f.Name, "blobs/") && list != nil {
			return list, h, nil
		}
		var part *PartError
		switch {
		case errors.As(err, &part) && !(list == nil && errors.Is(err, io.ErrUnexpectedEOF)):
			return nil, h, err
		case err != nil && list == nil, err == nil && list == nil && f.Name != listFile:
			return nil, h, errNoBundle
		case err != nil:
			return nil, h, fmt.Errorf("its beginning is corrupt: %w", err)
		case f.Typeflag != tar.TypeReg || f.Size > maxHeadFile:
			return nil, h, fmt.Errorf("it has %q, %d bytes, of type %q, before its contents: it was changed after it was written", f.Name, f.Size, f.Typeflag)
		}
		body := make([]byte, f.Size)
		if _, err := r.ReadAt(body, h.size+n); err != nil {
			return nil, h, fmt.Errorf("its beginning is corrupt: %w", err)
		}
		h.size += n + f.Size + padding(f.Size)
		switch {
		case list == nil:
			h.list = body
			if list, err = decodeList(body); err != nil {
				return nil, h, err
			}
		case f.Name == signatureFile:
			h.signature = body
		case !list.Files[f.Name].Names(body):
			return nil, h, fmt.Errorf("its file %q does not match its table of contents: it was changed after it was written", f.Name)
		}
	}
}

// readHeader reads the header of a file in an archive, and returns its size. At the end of the archive the error is
// io.EOF.
func readHeader(r io.ReaderAt, off int64) (*tar.Header, int64, error) {
	c := &counter{r: io.NewSectionReader(r, off, 1<<62-off)}
	h, err := tar.NewReader(c).Next()
	return h, c.n, err
}

// counter counts the bytes that were read.
type counter struct {
	r io.Reader
	n int64
}

func (c *counter) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	return n, err
}
