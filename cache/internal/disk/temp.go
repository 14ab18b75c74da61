package disk

import (
	"crypto/rand"
	"fmt"
	"os"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TempFile is a temporary file within the budget. It is a partial download that never completes, so one that a crash leaves is removed.
type TempFile struct {
	File
	part *Partial
}

// NewTempFile creates a temporary file. Write each of its bytes once, and close it.
func (d *Store) NewTempFile() (*TempFile, error) {
	if err := d.WriteStall(); err != nil {
		return nil, fmt.Errorf("%w: %w", content.ErrNoRoom, err)
	}
	part, _, _, err := d.StartPartial(Key{Digest: content.Sum([]byte(rand.Text())), Partial: RegistryMark("")})
	if err != nil {
		return nil, err
	}
	part.limit = d.Limit()
	file, err := d.FS.OpenFile(part.path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	return &TempFile{file, part}, nil
}

// WriteAt fails with content.ErrNoRoom if the budget has no room for p.
func (f *TempFile) WriteAt(p []byte, off int64) (int, error) {
	if !f.part.EnsureReserved(int64(len(p))) {
		return 0, content.ErrNoRoom
	}
	return f.File.WriteAt(p, off)
}

// Close deletes the file.
func (f *TempFile) Close() error {
	defer f.part.Discard()
	return f.File.Close()
}
