package keyed

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Files are where a list is saved. What they write is durable when they return.
type Files interface {
	// Read returns the content of a file. If it cannot, size is that of the file, as far as it is known.
	Read(path string) (text []byte, size int64, err error)
	WriteAt(path string, text []byte, at int64) error
	Replace(path string, text []byte) error
}

// machine has the files of the operating system.
type machine struct{}

func (machine) Read(path string) ([]byte, int64, error) {
	text, err := os.ReadFile(path)
	return text, int64(len(text)), err
}

func (machine) WriteAt(path string, text []byte, at int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(text, at)
	return errors.Join(err, f.Sync(), f.Close())
}

func (machine) Replace(path string, text []byte) error {
	return system.ReplaceFile(path, text, 0o600, nil)
}

// file has one entry a line. Changes are appended, and it is written anew when most lines are outdated.
type file struct {
	Files
	path    string
	failure atomic.Pointer[error] // of the last Save

	busy     chan struct{} // full while it is written, and guards the rest; time would stand still at a mutex in simulations
	saved    uint64        // the last change that it has
	lines    int
	size     int64 // of its whole lines
	complete bool  // it exists and ends with a whole line
	unread   bool  // it could not be read, so it may have more than the list
}

func (f *file) lock() (unlock func()) {
	f.busy <- struct{}{}
	return func() { <-f.busy }
}

// spareLines is how many outdated lines a file may have beside one for each entry.
const spareLines = 1000

// batchLines is how many lines are decoded before they are merged.
const batchLines = 1024

// open returns a reader of the file. Files of the operating system are streamed.
func (f *file) open() (r io.ReadCloser, size int64, err error) {
	if _, ok := f.Files.(machine); ok {
		r, err = os.Open(f.path)
		return r, 0, err
	}
	text, size, err := f.Read(f.path)
	return io.NopCloser(bytes.NewReader(text)), size, err
}

// read merges what the file has. A damaged file is kept beside it, and what could be read is written anew. trim may be nil.
func (l *list[E]) read(trim func()) error {
	f := &l.file
	wasEmpty := l.Change() == 0
	var d decoder[E]
	r, size, err := f.open()
	f.size = size
	f.complete = false
	if err == nil {
		err = errors.Join(l.mergeLines(bufio.NewReaderSize(r, 64<<10), &d, trim), r.Close())
	}
	f.lines = d.lines
	f.unread = err != nil && !errors.Is(err, fs.ErrNotExist)
	if f.unread {
		return err
	}
	if wasEmpty {
		f.saved = l.Change()
	}
	if d.damage() == nil {
		return nil
	}
	f.complete = false
	damage := fmt.Errorf("%s: %w", f.path, d.damage())
	text, _, err := f.Read(f.path)
	if err == nil {
		err = f.Replace(f.path+".damaged", text)
	}
	if err != nil {
		f.unread = true // somebody may still repair it
		return errors.Join(damage, err)
	}
	return errors.Join(damage, l.rewrite())
}

// mergeLines merges the file's lines in batches, so that outdated lines do not accumulate in memory.
func (l *list[E]) mergeLines(r *bufio.Reader, d *decoder[E], trim func()) error {
	f := &l.file
	f.size = 0
	for isLast := false; !isLast; {
		line, err := r.ReadBytes('\n')
		isLast = err == io.EOF
		switch {
		case isLast: // the process may have been killed while it wrote a line
			f.complete = len(line) == 0
		case err != nil:
			return err
		default:
			f.size += int64(len(line))
		}
		if len(line) > 0 {
			d.add(line)
		}
		if isLast || len(d.entries) == batchLines {
			_, _ = l.Merge(d.entries...) // the decoder has checked them
			d.entries = d.entries[:0]
			if trim != nil {
				trim()
			}
		}
	}
	return nil
}

// Save returns when all changes are on disk. A file that could not be read is read again, and never replaced before that has worked.
// Save also compacts a file whose lines are mostly outdated or forgotten.
func (l *list[E]) Save() error {
	defer l.file.lock()()
	err := l.save()
	l.file.failure.Store(&err)
	return err
}

// Unsaved returns the error of the last Save. It does not wait for the disk.
func (l *list[E]) Unsaved() error {
	if err := l.file.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (l *list[E]) save() error {
	f := &l.file
	if f.unread {
		err := l.read(nil)
		if f.unread {
			return err
		}
	}
	entries, v := l.Since(f.saved)
	isMostlyOutdated := f.lines > 2*l.Len()+spareLines
	if len(entries) == 0 || f.path == "" {
		if isMostlyOutdated && f.complete && l.rewrite() != nil {
			f.complete = false // nothing is lost, and the next change tries again
		}
		return nil
	}
	if !f.complete || isMostlyOutdated || l.append(entries) != nil {
		f.complete = false // it may end within a line
		return l.rewrite()
	}
	f.saved = v.Change
	return nil
}

// Commit is Add for entries that must not count before they are on disk. It only appends, so it needs little space, and works even if
// the file cannot be read. Whoever uses it in place of Add calls Compact from time to time.
func (l *list[E]) Commit(entries ...E) error {
	defer l.file.lock()()
	if err := l.append(entries); err != nil {
		return err
	}
	_, err := l.Merge(entries...)
	return err
}

// Compact writes the file anew if half of it does not count any more.
func (l *list[E]) Compact() error {
	defer l.file.lock()()
	if l.file.unread || l.file.lines <= 2*l.Len() {
		return nil
	}
	return l.rewrite()
}

// Rewrite removes forgotten entries from the list's file now.
func (l *list[E]) Rewrite() error {
	defer l.file.lock()()
	if l.file.unread {
		return nil
	}
	return l.rewrite()
}

func (l *list[E]) append(entries []E) error {
	f, text := &l.file, l.Encode(entries)
	if err := f.WriteAt(f.path, text, f.size); err != nil {
		return err
	}
	f.lines, f.size = f.lines+len(entries), f.size+int64(len(text))
	return nil
}

func (l *list[E]) rewrite() error {
	f := &l.file
	all, v := l.Since(0)
	text := l.Encode(all)
	if err := f.Replace(f.path, text); err != nil {
		return err
	}
	f.saved, f.lines, f.size, f.complete = v.Change, len(all), int64(len(text)), true
	return nil
}
