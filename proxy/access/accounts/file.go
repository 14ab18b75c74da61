package accounts

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// Change replaces a file by what change makes of its content, and keeps its mode and its owner. A missing file is
// created, with its directory. It gets the owner and the group of that, who alone may read it: the server may run as another user
// than the one who creates the file.
func Change(path string, change func(file []byte) ([]byte, error)) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	mode := fs.FileMode(0o640)
	like, err := os.Stat(path)
	if err == nil && !like.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file, so it cannot be changed", path)
	} else if err == nil {
		mode = like.Mode().Perm()
	} else if errors.Is(err, fs.ErrNotExist) {
		dir := filepath.Dir(path)
		if err = os.MkdirAll(dir, 0o755); err == nil {
			like, err = os.Stat(dir)
		}
	}
	if err != nil {
		return err
	}
	if d, err := os.Open(filepath.Dir(path)); err == nil {
		defer d.Close()
		if err := lock(d); err != nil {
			return err
		}
		defer system.Unlock(d)
	}
	before, err := textfile.ReadFile(path, MaxFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	after, err := change(before)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if len(after) > MaxFile {
		return fmt.Errorf("%s would have more than %d MiB, and no server would read it: nothing was changed", path, MaxFile>>20)
	}
	return system.ReplaceFile(path, after, mode, like)
}

// lockWait is longer than a command needs for the largest file.
const lockWait = 10 * time.Second

// lock waits until no other process changes the files in a directory: it would undo this change, such as the removal of a user.
func lock(dir *os.File) error {
	for end := time.Now().Add(lockWait); errors.Is(system.Lock(dir), system.ErrLocked); { // some file systems have no locks
		if time.Now().After(end) {
			return fmt.Errorf("another process is changing the files in %s: try again", dir.Name())
		}
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}
