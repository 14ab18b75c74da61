package cache

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// operation is one file system operation.
type operation struct {
	n    int // starts at 1
	verb string
	name string
	from string // the old name, for a rename
}

func (a operation) String() string {
	return fmt.Sprintf("#%d %s %s", a.n, a.verb, filepath.Base(a.name))
}

// writes reports whether the operation changes the file system.
func (a operation) writes() bool {
	return !strings.Contains(" open read lstat stat readdir space close ", " "+a.verb+" ")
}

// faulty is the real file system, with faults. Before each operation it calls fault, and returns the error of that
// instead. It records for each file which data a power failure could destroy.
type faulty struct {
	disk.OS
	mu    sync.Mutex
	fault func(operation) error
	delay func(operation) time.Duration // how long an operation takes
	n     int
	acts  []operation
	dirty map[string][]disk.Span // written since the last sync
	seen  func(operation)        // called for each successful operation
	apart bool                   // files can only be synced one by one
}

// apart is true on systems without syncfs.
var apart bool

var errShort = errors.New("half of it")

func (f *faulty) do(verb, name string, from ...string) error {
	if f.delay != nil {
		time.Sleep(f.delay(operation{verb: verb, name: name}))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.n++
	a := operation{f.n, verb, name, strings.Join(from, "")}
	f.acts = append(f.acts, a)
	if f.fault != nil {
		if err := f.fault(a); err != nil {
			return err
		}
	}
	if f.seen != nil {
		f.seen(a)
	}
	return nil
}

// when sets the function that returns the faults.
func (f *faulty) when(fault func(operation) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = fault
}

func (f *faulty) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.n
}

// at describes the nth operation, if there was one.
func (f *faulty) at(n int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n > len(f.acts) {
		return "none"
	}
	return f.acts[n-1].String()
}

func (f *faulty) wrote(name string, off, n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty == nil {
		f.dirty = map[string][]disk.Span{}
	}
	f.dirty[name] = append(f.dirty[name], disk.Span{From: off, To: off + n})
}

func (f *faulty) OpenFile(name string, flag int, perm fs.FileMode) (disk.File, error) {
	verb := "open"
	if flag&os.O_CREATE != 0 {
		verb = "create"
	}
	if err := f.do(verb, name); err != nil {
		return nil, &fs.PathError{Op: verb, Path: name, Err: err}
	}
	file, err := f.OS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &faultyFile{file, f, name}, nil
}

func (f *faulty) Rename(from, to string) error {
	if err := f.do("rename", to, from); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.dirty, to)
	if parts := f.dirty[from]; len(parts) > 0 {
		f.dirty[to] = parts
		delete(f.dirty, from)
	}
	return f.OS.Rename(from, to)
}

func (f *faulty) Remove(name string) error {
	if err := f.do("remove", name); err != nil {
		return err
	}
	f.mu.Lock()
	delete(f.dirty, name)
	f.mu.Unlock()
	return f.OS.Remove(name)
}

func (f *faulty) MkdirAll(dir string, perm fs.FileMode) error {
	if err := f.do("mkdir", dir); err != nil {
		return err
	}
	return f.OS.MkdirAll(dir, perm)
}

func (f *faulty) ReadDir(dir string) ([]fs.DirEntry, error) {
	if err := f.do("readdir", dir); err != nil {
		return nil, err
	}
	return f.OS.ReadDir(dir)
}

func (f *faulty) Lstat(name string) (fs.FileInfo, error) {
	if err := f.do("lstat", name); err != nil {
		return nil, err
	}
	return f.OS.Lstat(name)
}

func (f *faulty) SyncFS(file disk.File) error {
	if f.apart || apart {
		return errors.ErrUnsupported
	}
	if err := f.do("syncfs", "/"); err != nil {
		return err
	}
	f.mu.Lock()
	clear(f.dirty)
	f.mu.Unlock()
	return nil // a real one would delay all other processes on the machine, and this test too
}

func (f *faulty) Space(dir string) (free, total int64, err error) {
	if err := f.do("space", dir); err != nil {
		return 0, 0, err
	}
	return f.OS.Space(dir)
}

type faultyFile struct {
	disk.File
	fs   *faulty
	name string
}

func (f *faultyFile) Read(p []byte) (int, error) {
	if err := f.fs.do("read", f.name); err != nil {
		return 0, err
	}
	return f.File.Read(p)
}

func (f *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fs.do("read", f.name); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f *faultyFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.fs.do("write", f.name)
	if errors.Is(err, errShort) {
		p = p[:len(p)/2]
	} else if err != nil {
		return 0, err
	}
	f.fs.wrote(f.name, off, int64(len(p)))
	n, e := f.File.WriteAt(p, off)
	if err != nil {
		err = fmt.Errorf("%w: %w", err, unix.ENOSPC)
	}
	return n, errors.Join(err, e)
}

func (f *faultyFile) Stat() (fs.FileInfo, error) {
	if err := f.fs.do("stat", f.name); err != nil {
		return nil, err
	}
	return f.File.Stat()
}

func (f *faultyFile) Sync() error {
	if err := f.fs.do("sync", f.name); err != nil {
		return err
	}
	f.fs.mu.Lock()
	delete(f.fs.dirty, f.name)
	f.fs.mu.Unlock()
	return nil
}

// powerFailure simulates a power failure. For each page that was not synced, it keeps or destroys the bytes.
func (f *faulty) powerFailure(r *rand.Rand) error {
	const page = 4 << 10
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, parts := range f.dirty {
		file, err := os.OpenFile(name, os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		switch r.IntN(3) {
		case 0: // only the name was written to the disk
			err = file.Truncate(0)
		case 1:
			for _, s := range parts {
				for at := s.From &^ (page - 1); at < s.To && err == nil; at += page {
					if r.IntN(2) == 0 {
						_, err = file.WriteAt(make([]byte, min(page, s.To-max(at, s.From))), max(at, s.From))
					}
				}
			}
		}
		if err = errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return nil
}

var _ io.ReaderAt = (*faultyFile)(nil)
