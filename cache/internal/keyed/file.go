package keyed

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/tidepool-oci/tidepool/cache/system"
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
	path string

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

// read merges what the file has. A damaged file is kept beside it, and what could be read is written anew.
func (l *List[E]) read() error {
	f := &l.file
	text, size, err := f.Read(f.path)
	f.unread = err != nil && !errors.Is(err, fs.ErrNotExist)
	if f.unread {
		f.size = size
		return err
	}
	wasEmpty := l.Change() == 0
	entries, damage := l.Decode(text)
	_, _ = l.Merge(entries...) // Decode has checked them
	f.lines, f.complete = len(entries), damage == nil && bytes.HasSuffix(text, []byte("\n"))
	f.size = int64(bytes.LastIndexByte(text, '\n') + 1) // the process may have been killed while it wrote a line
	if wasEmpty {
		f.saved = l.Change()
	}
	if damage == nil {
		return nil
	}
	damage = fmt.Errorf("%s: %w", f.path, damage)
	if err := f.Replace(f.path+".damaged", text); err != nil {
		f.unread = true // somebody may still repair it
		return errors.Join(damage, err)
	}
	return errors.Join(damage, l.rewrite())
}

// Save returns when all changes are on disk. A file that could not be read is read again, and never replaced before that has worked.
func (l *List[E]) Save() error {
	f := &l.file
	defer f.lock()()
	if f.unread {
		err := l.read()
		if f.unread {
			return err
		}
	}
	entries, v := l.Since(f.saved)
	if len(entries) == 0 || f.path == "" {
		return nil
	}
	if !f.complete || f.lines > 2*l.Len()+spareLines || l.append(entries) != nil {
		f.complete = false // it may end within a line
		return l.rewrite()
	}
	f.saved = v.Change
	return nil
}

// Commit is Add for entries that must not count before they are on disk. It only appends, so it needs little space, and works even if
// the file cannot be read. Whoever uses it in place of Add calls Compact from time to time.
func (l *List[E]) Commit(entries ...E) error {
	defer l.file.lock()()
	if err := l.append(entries); err != nil {
		return err
	}
	_, err := l.Merge(entries...)
	return err
}

// Compact writes the file anew if half of it does not count any more.
func (l *List[E]) Compact() error {
	defer l.file.lock()()
	if l.file.unread || l.file.lines <= 2*l.Len() {
		return nil
	}
	return l.rewrite()
}

func (l *List[E]) append(entries []E) error {
	f, text := &l.file, l.Encode(entries)
	if err := f.WriteAt(f.path, text, f.size); err != nil {
		return err
	}
	f.lines, f.size = f.lines+len(entries), f.size+int64(len(text))
	return nil
}

func (l *List[E]) rewrite() error {
	f := &l.file
	all, v := l.Since(0)
	text := l.Encode(all)
	if err := f.Replace(f.path, text); err != nil {
		return err
	}
	f.saved, f.lines, f.size, f.complete = v.Change, len(all), int64(len(text)), true
	return nil
}
