package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// transaction is a series of steps on files, of which none is done after one that failed. Then those before it are undone.
type transaction struct {
	err  error
	undo []func()
}

// done ends the work.
func (w *transaction) done() error {
	if w.err != nil {
		for i := len(w.undo) - 1; i >= 0; i-- {
			w.undo[i]()
		}
	}
	return w.err
}

// mkdirs makes dir and what is missing above it, and counts them.
func (w *transaction) mkdirs(dir string) (made int) {
	if _, err := os.Stat(dir); err == nil || w.err != nil {
		return 0
	}
	if parent := filepath.Dir(dir); parent != dir {
		made = w.mkdirs(parent)
	}
	if w.err != nil {
		return made
	}
	if w.err = os.Mkdir(dir, 0o755); w.err == nil {
		made++
		w.undo = append(w.undo, func() { _ = os.Remove(dir) })
	}
	return made
}

// Each backup has a name of its own. This many were made by somebody who keeps them all.
const maxBackups = 100

// backup copies f beside itself and returns the copy's path.
func (w *transaction) backup(f *file) string {
	for i := 1; w.err == nil && i <= maxBackups; i++ {
		name := f.path + ".before-tidepool"
		if i > 1 {
			name = fmt.Sprintf("%s-%d", name, i)
		}
		c, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		w.err = err
		if err != nil {
			return ""
		}
		w.undo = append(w.undo, func() { _ = os.Remove(name) })
		w.err = system.FillFile(c, []byte(f.text), modeOf(f.info), f.info)
		if w.err == nil {
			w.err = os.Chtimes(name, f.info.ModTime(), f.info.ModTime())
		}
		return name
	}
	if w.err == nil {
		w.err = fmt.Errorf("there are %d backups next to it: remove those that are no longer needed", maxBackups)
	}
	return ""
}

// record writes r beside f.
func (w *transaction) record(f *file, r record) {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		w.err = errors.Join(w.err, err)
	}
	w.put(f.recordPath(), string(b)+"\n", nil)
	if f.record == nil {
		w.undo = append(w.undo, func() { _ = os.Remove(f.recordPath()) })
	}
}

// replace makes text what f says, with the mode and the owner that it has.
func (w *transaction) replace(f *file, text string) { w.put(f.path, text, f.info) }

// put writes a file with the mode and the owner of another; nil: those of a configuration that all may read.
func (w *transaction) put(name, text string, like fs.FileInfo) {
	if w.err == nil {
		w.err = system.ReplaceFile(name, []byte(text), modeOf(like), like)
	}
}

func modeOf(like fs.FileInfo) fs.FileMode {
	if like == nil {
		return 0o644
	}
	return like.Mode().Perm()
}
