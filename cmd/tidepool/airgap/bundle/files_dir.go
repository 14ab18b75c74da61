package bundle

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
)

// openDir finds the files of a directory. Links that lead out of it are never followed, because its author may be a stranger.
func openDir(name string) (*files, error) {
	root, err := os.OpenRoot(name)
	if err != nil {
		return nil, err
	}
	w := dirWalker{root: root, files: newFiles(root.Close)}
	start := "."
	if fi, err := root.Stat(registryRoot); err == nil && fi.IsDir() { // Snapshots beside it may be many times as large.
		start = registryRoot
		_, err = root.Stat(ocMirrorDir)
		w.isFromOCMirror = err == nil
	}
	if err := w.visit(start, nil); err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return w.files, nil
}

type dirWalker struct {
	*files
	root    *os.Root
	visited int
}

// visit adds a file, or all files of a directory. Only in a registry are links to directories followed, as distribution does.
func (w *dirWalker) visit(name string, parents []fs.FileInfo) error {
	inRegistry := registryPath.FindStringSubmatch(name)
	if inRegistry != nil && isIgnoredByRegistry(inRegistry[2]) {
		return nil
	}
	fi, err := w.root.Lstat(name)
	isLink := err == nil && fi.Mode()&fs.ModeSymlink != 0
	if isLink {
		if fi, err = w.root.Stat(name); inRegistry == nil && (err != nil || fi.IsDir()) {
			return nil
		}
	}
	if w.visited++; w.visited > 2*maxFiles { // A registry has about as many directories as files.
		return fmt.Errorf("it has more than %d files and directories", 2*maxFiles)
	}
	switch {
	case err != nil && isLink:
		w.unreadable[name] = errUnfollowedLink
	case err != nil:
		w.noteUnreadable(name, err)
	case fi.Mode().IsRegular():
		w.add(name, io.NewSectionReader(&closedFile{w.root, name}, 0, fi.Size()), fi.ModTime())
	case slices.ContainsFunc(parents, func(parent fs.FileInfo) bool { return os.SameFile(parent, fi) }):
		w.unreadable[name] = errors.New("it is a link to a directory that contains it: remove the link")
	case fi.IsDir():
		entries, err := fs.ReadDir(w.root.FS(), name)
		w.noteUnreadable(name, err)
		for _, entry := range entries {
			if err := w.visit(path.Join(name, entry.Name()), append(parents, fi)); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteUnreadable records an error, unless a running registry has just deleted the file.
func (w *dirWalker) noteUnreadable(name string, err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		w.unreadable[name] = err
	}
}

// closedFile is a file that is open only while it is read: a directory may have more files than a process may open.
type closedFile struct {
	root *os.Root
	name string
}

func (c *closedFile) ReadAt(b []byte, off int64) (int, error) {
	f, err := c.root.Open(c.name)
	if err != nil {
		return 0, err
	}
	n, err := f.ReadAt(b, off)
	return n, errors.Join(err, f.Close())
}
