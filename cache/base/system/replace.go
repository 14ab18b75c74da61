package system

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// ReplaceFile writes a file so that readers, and a machine after a power cut, find either all of the old content or all
// of the new. The file gets a mode, and the owner of the file that like describes; nil: this process's user. It stays
// this user's where the process may give files to nobody, as root in a container may not.
func ReplaceFile(path string, content []byte, mode fs.FileMode, like fs.FileInfo) error {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, "."+filepath.Base(path)+".*") // with mode 0600
	if err != nil {
		return err
	}
	if err = FillFile(f, content, mode, like); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return SyncDir(dir)
}

// FillFile writes the content of a new file, gives it a mode and an owner as ReplaceFile does, and closes it.
func FillFile(f *os.File, content []byte, mode fs.FileMode, like fs.FileInfo) (err error) {
	if like != nil {
		if user, group, ok := Owner(like); ok {
			if err = f.Chown(user, group); errors.Is(err, fs.ErrPermission) {
				err = nil
			}
		}
	}
	if err == nil {
		err = f.Chmod(mode) // behind chown, which takes bits away
	}
	if err == nil {
		_, err = f.Write(content)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// SyncDir makes the names in a directory durable. Some file servers and Windows do not support that.
func SyncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return nil
	}
	_ = d.Sync()
	return d.Close()
}
