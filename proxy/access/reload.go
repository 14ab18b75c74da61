package access

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cache/textfile"
)

// reloadable is a value parsed from files. Each use checks whether a file has changed, so a change takes effect at the
// next use. If the changed files are not valid, the last valid value is kept.
type reloadable[V any] struct {
	files []string
	parse func(texts [][]byte) (V, error)
	log   *zap.Logger

	limit int64 // of each file in bytes

	retry atomic.Int64 // when to read files again that could not be used, in Unix nanoseconds
	mu    sync.Mutex   // held while the files are read
	last  atomic.Pointer[reading[V]]
}

// reading is the result of one read of the files.
type reading[V any] struct {
	stamps []system.State
	value  V
	err    error // set if there is no valid value yet
	kept   error // why value is that of an earlier read; nil: it is not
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

// retryInterval is how often files that could not be used are read again. They may be the same, and the disk was busy.
const retryInterval = 5 * time.Second

// look returns the result of the last read. It reads the files if they have changed since.
func (w *reloadable[V]) look() *reading[V] {
	stamps := make([]system.State, len(w.files))
	for i, name := range w.files { // before the files are read, so that a change in between is noticed next time
		stamps[i] = system.Look(name)
	}
	isCurrent := func(last *reading[V]) bool {
		return last != nil && slices.Equal(stamps, last.stamps) && (last.err == nil && last.kept == nil || time.Now().UnixNano() < w.retry.Load())
	}
	if last := w.last.Load(); isCurrent(last) {
		return last
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.last.Load()
	if isCurrent(last) { // another request has read them
		return last
	}
	next := &reading[V]{stamps: stamps}
	if next.value, next.err = w.read(); next.err != nil {
		w.retry.Store(time.Now().Add(retryInterval).UnixNano())
	}
	switch {
	case next.err != nil && last != nil && slices.Equal(stamps, last.stamps): // as before
		return last
	case next.err != nil && last != nil && last.err == nil:
		w.log.Warn("cannot use changed files; keeping their last content", zap.Strings("files", w.files), zap.Error(next.err))
		next.value, next.err, next.kept = last.value, nil, next.err
	case next.err != nil:
		w.log.Warn("cannot use files", zap.Strings("files", w.files), zap.Error(next.err))
	}
	w.last.Store(next)
	return next
}

func (w *reloadable[V]) read() (value V, err error) {
	texts := make([][]byte, len(w.files))
	for i, name := range w.files {
		if texts[i], err = textfile.ReadFile(name, w.limit); err != nil {
			return value, err
		}
	}
	return w.parse(texts)
}

// maxFile is about a hundred times the usual size of files with keys and certificates.
const maxFile = 1 << 20

func readFile(name string) ([]byte, error) { return textfile.ReadFile(name, maxFile) }
