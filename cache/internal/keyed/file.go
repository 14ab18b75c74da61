package keyed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/system"
)

// file has one entry a line. Changes are appended, and it is written anew when most lines are outdated.
type file struct {
	path string

	mu       sync.Mutex // held while it is written
	saved    uint64     // the last change that it has
	lines    int
	complete bool // it exists and ends with a whole line, so that more can be appended
	unread   bool // it could not be read, so it may have more than the list
}

// spareLines is how many outdated lines a file may have beside one for each entry.
const spareLines = 1000

// read merges what the file has. A damaged file is kept beside it, and what could be read is written anew.
func (l *List[E]) read() error {
	f := &l.file
	text, err := os.ReadFile(f.path)
	f.unread = err != nil && !errors.Is(err, fs.ErrNotExist)
	if f.unread {
		return err
	}
	wasEmpty := l.Change() == 0
	entries, damage := l.Decode(text)
	_, _ = l.Merge(entries...) // Decode has checked them
	f.lines, f.complete = len(entries), damage == nil && bytes.HasSuffix(text, []byte("\n"))
	if wasEmpty {
		f.saved = l.Change()
	}
	if damage == nil {
		return nil
	}
	damage = fmt.Errorf("%s: %w", f.path, damage)
	if err := system.ReplaceFile(f.path+".damaged", text, 0o600, nil); err != nil {
		f.unread = true // somebody may still repair it
		return errors.Join(damage, err)
	}
	return errors.Join(damage, l.rewrite())
}

// Save returns when all changes are on disk. A file that could not be read is read again, and never replaced before that has worked.
func (l *List[E]) Save() error {
	f := &l.file
	f.mu.Lock()
	defer f.mu.Unlock()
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
	if !f.complete || f.lines > 2*l.Len()+spareLines || appendTo(f.path, l.Encode(entries)) != nil {
		f.complete = false // it may end within a line
		return l.rewrite()
	}
	f.saved, f.lines = v.Change, f.lines+len(entries)
	return nil
}

func appendTo(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close())
}

func (l *List[E]) rewrite() error {
	f := &l.file
	all, v := l.Since(0)
	if err := system.ReplaceFile(f.path, l.Encode(all), 0o600, nil); err != nil {
		return err
	}
	f.saved, f.lines, f.complete = v.Change, len(all), true
	return nil
}

// Encode returns entries of a list as JSON, one a line.
func (*List[E]) Encode(entries []E) []byte {
	var text bytes.Buffer
	lines := json.NewEncoder(&text)
	for _, e := range entries {
		_ = lines.Encode(e) // a list takes only what can be encoded
	}
	return text.Bytes()
}

// Decode is the reverse of Encode. A line that cannot be used costs only itself; the error names the first one, and their number.
func (*List[E]) Decode(text []byte) (entries []E, err error) {
	n, wrong := 0, 0
	for line := range bytes.Lines(text) {
		n++
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var e E
		failed := json.Unmarshal(line, &e)
		if failed == nil {
			failed = e.Check()
		}
		if failed == nil {
			entries = append(entries, e)
			continue
		}
		wrong++
		if err == nil {
			err = fmt.Errorf("line %d: %w", n, failed)
		}
	}
	if wrong > 1 {
		err = fmt.Errorf("%w; %d lines cannot be used", err, wrong)
	}
	return entries, err
}
