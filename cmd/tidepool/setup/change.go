package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/deploy"
)

// write puts the server into one file.
func (c client) write(t target, address string) (Done, error) {
	f, err := c.open(t.path)
	if err != nil {
		return Done{}, f.failed(err)
	}
	now := f.text
	if f.untouched() { // nobody has added anything that might stay, and an earlier version may have written less than this one
		if whole(t.form) || f.record.Backup == "" {
			now = ""
		} else if before, ok := f.before(); ok {
			now = before
		}
	}
	if same, err := t.form.merge(now); err == nil && f.info != nil && same == f.text {
		return Done{File: f.path, Change: Unchanged}, nil
	}
	base, err := f.without(t.form)
	if err != nil {
		return Done{}, f.failed(err)
	}
	text, err := t.form.merge(base)
	if err != nil {
		return Done{}, f.failed(err)
	}
	d, err := f.write(text, address, base != f.text, t.form)
	return d, f.failed(err)
}

// without is f's text without what an earlier Write put there.
func (f *file) without(form fileFormat) (string, error) {
	switch {
	case f.record == nil:
		return f.text, nil
	case f.untouched() && f.record.Backup == "":
		return "", nil
	case f.untouched():
		if before, ok := f.before(); ok {
			return before, nil
		}
	}
	return f.takenOut(form)
}

// takenOut is f's text, which others changed since, without the server.
func (f *file) takenOut(form fileFormat) (string, error) {
	text, err := form.remove(f.text, f.record.Address)
	before, ok := f.before()
	if docker, is := form.(daemonJSON); is && ok && err == nil && text != f.text {
		return docker.insecureAgain(text, before, f.record.Address)
	}
	return text, err
}

// write makes text what f says, and keeps what it said before: of a file that said again of the server what it did
// before, by another address, that is kept already, but for what others changed since.
func (f *file) write(text, address string, again bool, form fileFormat) (Done, error) {
	d := Done{File: f.path, Change: Created}
	r := record{Schema: 1, Address: address, Wrote: sum(text)}
	var w transaction
	r.Made = w.mkdirs(filepath.Dir(f.path))
	switch {
	case again:
		d.Change = Updated
		r.Backup, r.Before, r.Made = f.record.Backup, f.record.Before, f.record.Made
		d.Backup = w.copyChanged(f, form)
		if !f.untouched() && !whole(form) {
			r.Wrote = "" // to put back what was before would undo what others did since
		}
	case f.info != nil:
		d.Change, d.Backup, r.Before = Added, w.backup(f), sum(f.text)
		if whole(form) {
			d.Change = Replaced
		}
		r.Backup = filepath.Base(d.Backup)
	case f.record != nil: // it vanished
		r.Made = max(r.Made, f.record.Made)
	}
	w.record(f, r)
	w.replace(f, text)
	return d, w.done()
}

// whole reports whether a file of that form is for tidepool alone.
func whole(f fileFormat) bool {
	_, ok := f.(own)
	return ok
}

// copyChanged copies f where others changed it since, and some of that goes with what is taken out of it.
func (w *transaction) copyChanged(f *file, form fileFormat) string {
	switch form.(type) {
	case own, tables:
		if !f.untouched() {
			return w.backup(f)
		}
	}
	return ""
}

// undo takes tidepool out of one file; out of one that tidepool has not written, where that leads to the server at pasted.
func (c client) undo(name, pasted string) (Done, error) {
	f, err := c.open(name)
	if err != nil {
		return Done{}, f.failed(err)
	}
	if f.record == nil && pasted != "" && leadsTo(f.text, pasted) {
		f.record = &record{Address: pasted}
	}
	if f.record == nil {
		return Done{File: f.path, Change: NotOurs}, nil
	}
	d := Done{File: f.path}
	if d.Change, d.Backup, err = f.restore(c.target(deploy.File{Path: name}, deploy.Server{}).form); err != nil {
		return Done{}, f.failed(err)
	}
	if _, ok := f.before(); ok && d.Change != Restored && d.Backup == "" {
		d.Backup = f.backupPath()
	}
	if err := os.Remove(f.recordPath()); !errors.Is(err, fs.ErrNotExist) {
		return d, f.failed(err)
	}
	return d, nil
}

// restore makes f what it was before, or takes tidepool out of what it is now; then kept is a copy of what it is now, if
// something of others' goes with it.
func (f *file) restore(form fileFormat) (c Change, kept string, err error) {
	_, have := f.before()
	if f.untouched() && f.record.Backup == "" {
		return Removed, "", f.remove()
	}
	if f.untouched() && have {
		return Restored, "", f.putBack()
	}
	text, err := f.takenOut(form)
	if err != nil {
		return "", "", err
	}
	if f.info == nil || text == f.text {
		return Absent, "", nil
	}
	var w transaction
	kept = w.copyChanged(f, form)
	left := strings.TrimSpace(text)
	switch {
	case w.err != nil:
	case whole(form) && have:
		return Restored, kept, f.putBack()
	case whole(form):
		return Dropped, kept, f.remove()
	case f.record.Backup == "" && (left == "" || left == "{}"):
		return Removed, kept, f.remove()
	}
	w.replace(f, text)
	return TakenOut, kept, w.done()
}

// putBack gives f's copy its place again.
func (f *file) putBack() error {
	return errors.Join(os.Rename(f.backupPath(), f.path), system.SyncDir(filepath.Dir(f.path)))
}

// remove removes f, and what directories were made for it if nothing else came into them.
func (f *file) remove() error {
	if err := os.Remove(f.path); err != nil {
		return err
	}
	if err := os.Remove(f.recordPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	dir := filepath.Dir(f.path)
	if err := system.SyncDir(dir); err != nil {
		return err
	}
	for range f.record.Made {
		if os.Remove(dir) != nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	return nil
}

// failed says what err is about, and what to do where it is about permissions.
func (f *file) failed(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%s was not changed: %w: run the command as root, or use --root DIR to write under DIR", f.path, err)
	default:
		return fmt.Errorf("%s was not changed: %w", f.path, err)
	}
}
