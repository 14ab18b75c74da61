package textfile

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/internal/testmode"
)

// A network volume or a secret store's FUSE mount can hang, and nothing interrupts a system call that is stuck on one. So a file that a server
// consults while it runs is only ever touched by a background read, which its users wait for briefly.

const (
	// hangsAfter is how long a read may take before the last content is used instead.
	hangsAfter = time.Second

	// firstReadTimeout is the same for a file without any last content. It leaves time for an automounter.
	firstReadTimeout = 10 * time.Second

	// A read that hangs is retried, because it may stay stuck even after its volume was replaced. Each attempt holds a thread, so the interval
	// grows with the length of the hang, starting from minRetryInterval.
	minRetryInterval = 10 * time.Second

	// maxWaiters limits the threads that get stuck before a hang is noticed.
	maxWaiters = 32

	// settlesAfter is the coarsest resolution of modification times in common use. A file that is younger may change without showing it.
	settlesAfter = 2 * time.Second
)

// ReadSecret is ReadLatest for the usual password, token, key or certificate file, of up to 16 MiB.
func ReadSecret(name string) ([]byte, error) {
	content, _, err := ReadLatest(name, maxSize)
	return content, err
}

// ReadLatest is ReadFile for a secret or certificate that may change while it is in use. It is cheap enough to be called for each use, and never
// blocks for long. While the file system hangs, it returns the last result, and Hanging lists the file. Without a last result, the error matches
// os.ErrDeadlineExceeded.
//
// The content is shared, and must not be modified. modified is the file's modification time.
func ReadLatest(name string, most int64) (content []byte, modified time.Time, err error) {
	key := fileKey{name, most}
	f, ok := followed.Load(key)
	if !ok {
		f, _ = followed.LoadOrStore(key, &followedFile{fileKey: key, read: readIfChanged})
	}
	v := f.(*followedFile).latest()
	return v.content, v.modified, v.err
}

// Hanging returns the names of the files that ReadLatest cannot read at present because their file system does not respond.
func Hanging() (names []string) {
	for _, f := range followed.Range {
		if f := f.(*followedFile); f.isHanging.Load() {
			names = append(names, f.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// followed has a *followedFile for each fileKey. It belongs to the process, so that a reloaded configuration finds the last content too. Only
// the operator chooses these names, so there are few.
var followed sync.Map

type fileKey struct {
	name string
	most int64
}

// version is the result of one read.
type version struct {
	content   []byte
	modified  time.Time
	state     system.State
	isSettled bool // any later change will show in the state
	err       error
}

type followedFile struct {
	fileKey
	read func(key fileKey, last *version) *version

	isHanging atomic.Bool
	waiters   atomic.Int32
	reads     atomic.Uint64 // how many have begun

	mu       sync.Mutex
	last     *version
	lastRead uint64 // the number of the read that has returned it
}

// latest reads the file, or returns its last version if it hangs.
func (f *followedFile) latest() *version {
	timeout := hangsAfter
	if f.lastVersion() == nil {
		timeout = firstReadTimeout
	}
	if f.awaitSlot() {
		defer f.waiters.Add(-1)
		if v := f.readWithin(timeout); v != nil {
			return v
		}
		if f.isHanging.CompareAndSwap(false, true) {
			go f.retry()
		}
	}
	if last := f.lastVersion(); last != nil {
		return last
	}
	return &version{err: fmt.Errorf("%s: its file system has not responded within %v: %w", f.name, firstReadTimeout, os.ErrDeadlineExceeded)}
}

func (f *followedFile) lastVersion() *version {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// awaitSlot returns false if the file hangs. It polls, because a channel that belongs to the whole process would crash any program whose tests
// use the same file in several testing/synctest bubbles.
func (f *followedFile) awaitSlot() bool {
	for !f.isHanging.Load() {
		if f.waiters.Add(1) <= maxWaiters {
			return true
		}
		f.waiters.Add(-1)
		time.Sleep(time.Millisecond)
	}
	return false
}

// readWithin returns nil after the timeout. The read continues then, and its result still counts.
func (f *followedFile) readWithin(timeout time.Duration) *version {
	number := f.reads.Add(1)
	result := make(chan *version, 1)
	go func() {
		v := f.read(f.fileKey, f.lastVersion())
		f.mu.Lock()
		defer f.mu.Unlock()
		if number > f.lastRead {
			f.last = v
			f.lastRead = number
		}
		f.isHanging.Store(false)
		result <- v
	}()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case v := <-result:
		return v
	case <-timer.C:
		return nil
	}
}

func (f *followedFile) retry() {
	for began := time.Now(); f.isHanging.Load(); {
		f.readWithin(max(minRetryInterval, time.Since(began)/2))
	}
}

func readIfChanged(key fileKey, last *version) *version {
	if testmode.BeforeSecretRead != nil {
		testmode.BeforeSecretRead(key.name)
	}
	state := system.Look(key.name) // This comes first, so that a change during the read is noticed next time.
	if last != nil && last.isSettled && last.state == state {
		return last
	}
	v := &version{state: state}
	v.content, v.err = ReadFile(key.name, key.most)
	if info, err := os.Stat(key.name); err == nil {
		v.modified = info.ModTime()
		v.isSettled = v.err == nil && time.Since(v.modified) >= settlesAfter
		if info.Mode()&fs.ModeNamedPipe != 0 { // The read has drained it, so only a further write is a change.
			v.state = system.Look(key.name)
			v.isSettled = v.err == nil
		}
		if info.IsDir() { // Windows has another error for this.
			v.err = &fs.PathError{Op: "read", Path: key.name, Err: syscall.EISDIR}
		}
	}
	return v
}
