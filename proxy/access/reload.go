package access

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// reloadable is a value parsed from files. Each use checks whether a file has changed, so a change takes effect at the
// next use. If the changed files are not valid, the last valid value is kept.
type reloadable[V any] struct {
	files []string
	parse func(texts [][]byte) (V, error)
	log   *zap.Logger

	limit int64 // of each file in bytes

	mu   sync.Mutex // held while changed files are parsed
	last atomic.Pointer[reading[V]]
}

// reading is the result of parsing the files.
type reading[V any] struct {
	fileContents
	value V
	err   error // set if there is no valid value yet
	kept  error // why value is that of an earlier read; nil: it is not
}

// fileContents is what the files contain, or why one of them cannot be read.
type fileContents struct {
	texts   [][]byte
	readErr error
}

func (c fileContents) equal(other fileContents) bool {
	if c.readErr != nil || other.readErr != nil {
		return fmt.Sprint(c.readErr) == fmt.Sprint(other.readErr)
	}
	return slices.EqualFunc(c.texts, other.texts, bytes.Equal) // This takes no time for unchanged files, which share their bytes.
}

// load reads the files for the first time. The error is returned, and not logged.
func load[V any](files []string, limit int64, log *zap.Logger, parse func(texts [][]byte) (V, error)) (*reloadable[V], error) {
	w := &reloadable[V]{files: files, limit: limit, parse: parse, log: zap.NewNop()}
	_, err := w.get()
	w.log = log
	return w, err
}

// get looks at the files and returns the current value.
func (w *reloadable[V]) get() (V, error) {
	now := w.look()
	return now.value, now.err
}

// look returns the last reading, or a new one if the files have changed since.
func (w *reloadable[V]) look() *reading[V] {
	if last := w.last.Load(); last != nil && last.equal(w.read()) {
		return last
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.last.Load()
	next := &reading[V]{fileContents: w.read()} // Another request may have parsed something newer in the meantime.
	if last != nil && last.equal(next.fileContents) {
		return last
	}
	if next.err = next.readErr; next.err == nil {
		next.value, next.err = w.parse(slices.Clone(next.texts))
	}
	switch {
	case next.err != nil && last != nil && last.err == nil:
		w.log.Warn("cannot use changed files; keeping their last content", zap.Strings("files", w.files), zap.Error(next.err))
		next = &reading[V]{fileContents: next.fileContents, value: last.value, kept: next.err}
	case next.err != nil:
		w.log.Warn("cannot use files", zap.Strings("files", w.files), zap.Error(next.err))
	}
	w.last.Store(next)
	return next
}

func (w *reloadable[V]) read() fileContents {
	texts := make([][]byte, len(w.files))
	for i, name := range w.files {
		text, _, err := textfile.ReadLatest(name, w.limit)
		if err != nil {
			return fileContents{readErr: err}
		}
		texts[i] = text
	}
	return fileContents{texts: texts}
}

// getIfChanged is get for a caller that depends on only the ith file, and so need not look at the others.
func (w *reloadable[V]) getIfChanged(i int) (V, error) {
	text, _, err := textfile.ReadLatest(w.files[i], w.limit)
	last := w.last.Load()
	if isValid := last.err == nil && last.kept == nil; isValid && err == nil && bytes.Equal(text, last.texts[i]) {
		return last.value, nil
	}
	return w.get()
}

// maxFile is about a hundred times the usual size of files with keys and certificates.
const maxFile = 1 << 20

func readFile(name string) ([]byte, error) {
	text, _, err := textfile.ReadLatest(name, maxFile)
	return text, err
}
