package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/inflight"
)

// formatNumber is the version of the layout that is described at Store. It changes when an older process could not use the
// layout correctly.
const formatNumber = 1

// OpenStore opens the store inside dir, or creates it. It fails only if dir cannot be written, belongs to another user,
// or is used by another process.
func OpenStore(dir string, budget int64, filesystem FS, log *zap.Logger) (*Store, error) {
	budget = min(budget, maxBytes)
	d := &Store{FS: filesystem, Root: filepath.Join(dir, "store"), Log: log, configured: budget, wake: make(chan struct{}, 1)}
	for i := range d.names {
		d.names[i] = make(chan struct{}, 1)
	}
	d.Documents = inflight.NewBudget(inflight.Share(), time.Second)
	d.serial.Store(rand.Uint64())
	d.Index = newDiskIndex(budget, func() { system.Wake(d.wake) })
	switch err := d.acquire(); {
	case errors.Is(err, syscall.EROFS) && d.exists(""):
		d.Failed(err) // No process can write here, so the lock can wait until a probe finds the file system writable.
	case err != nil:
		return nil, fmt.Errorf("data directory: %w", err)
	default:
		d.knowsPlace = d.isInPlace()
	}
	known := d.checkFormat()
	d.Opened, d.Existed = time.Now(), known
	d.loadFloor()
	d.Clean = d.takeCleanMarker() && known
	if err := d.makeDirs(); err != nil && !d.exists("blobs") {
		return nil, errors.Join(fmt.Errorf("data directory: %w", err), d.unlock())
	}
	for _, f := range d.list("tmp") {
		d.Index.Unlink(filepath.Join(d.In("tmp"), f.Name()))
	}
	d.findPartials()
	d.RemoveFiles()
	if !known {
		if err := d.ReplaceFile(d.In("FORMAT"), []byte(strconv.Itoa(formatNumber)+"\n")); err != nil {
			d.Log.Warn("cannot write the format version", zap.Error(err))
		}
	}
	d.adjustBudget()
	d.warnIfUnlimited()
	return d, nil
}

// IsStore reports whether a data directory has a store.
func IsStore(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, "store", "FORMAT"))
	return err == nil
}

func (d *Store) exists(name string) bool {
	_, err := d.FS.Lstat(d.In(name))
	return err == nil
}

// makeDirs creates the directories of the store.
func (d *Store) makeDirs() error {
	for _, sub := range []string{"blobs/sha256", "blobs/sha512", "partial/sha256", "partial/sha512", "tmp"} {
		if err := d.FS.MkdirAll(d.In(sub), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// list returns the files in a directory of the store.
func (d *Store) list(name string) []fs.DirEntry {
	files, err := d.FS.ReadDir(d.In(name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.Log.Warn("cannot read the files of an earlier process", zap.String("directory", d.In(name)), zap.Error(err))
	}
	return files
}

// acquire creates and locks the store's own directory inside the data directory. The directory of a mounted volume may
// be group-writable, and a user who can write to the store decides which content is served.
func (d *Store) acquire() error {
	if err := d.FS.MkdirAll(d.Root, 0o700); err != nil && !d.exists("") {
		return err
	}
	if err := os.Chmod(d.Root, 0o700); err != nil && !errors.Is(err, syscall.EROFS) {
		// The directory belongs to another user, or the file system has one mode for all files, as SMB has.
		d.Log.Warn("cannot change the mode of the data directory: anyone who can write there controls what is served", zap.Error(err))
	}
	name := d.In("LOCK")
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR|system.NoFollow, 0o600)
	if errors.Is(err, syscall.EISDIR) || errors.Is(err, syscall.ELOOP) {
		if err = os.Rename(name, d.unused("LOCK.bad")); err == nil {
			return d.acquire()
		}
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: give this user write access, or choose another directory with --data", err)
	}
	if err != nil {
		return err
	}
	switch err := system.Lock(f); {
	case errors.Is(err, system.ErrLocked):
		_ = f.Close()
		return fmt.Errorf("%s is in use by another tidepool instance (%s is locked: %w); choose another directory with --data",
			d.Root, name, err)
	case err != nil:
		d.Log.Warn("the data directory cannot be locked: make sure that no other instance uses it", zap.Error(err))
	}
	d.lock.Store(f)
	return nil
}

// unused returns the path of name. If it exists, it adds the first number that is free.
func (d *Store) unused(name string) string {
	path := d.In(name)
	for n := 1; d.exists(filepath.Base(path)); n++ {
		path = d.In(name + "." + strconv.Itoa(n))
	}
	return path
}

// checkFormat reports whether the directory has the current layout. From a newer layout it keeps the blobs, because their
// names are digests in all versions. It moves everything else aside, so that the newer version can use it again.
func (d *Store) checkFormat() bool {
	const longest = 20                             // digits of a number
	text, _ := d.ReadFile(d.In("FORMAT"), longest) // it counts as 0 if it cannot be read
	found, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	if found <= formatNumber {
		return found == formatNumber
	}
	suffix := ".format" + strconv.Itoa(found)
	d.Log.Warn("the data was written by a newer version; ignoring its metadata and unfinished downloads",
		zap.String("as", d.In("*"+suffix)))
	for _, name := range []string{"facts.db", "partial", "CLEAN"} {
		if err := d.FS.Rename(d.In(name), d.unused(name+suffix)); err != nil && d.exists(name) {
			d.Log.Warn("cannot move a corrupt file aside", zap.Error(err))
		}
	}
	return false
}

// takeCleanMarker reports whether the last process has stopped cleanly, and removes the marker. The removal is synced
// before anything is written. Otherwise the marker could come back after a power failure.
func (d *Store) takeCleanMarker() bool {
	_, err := d.FS.Lstat(d.In("CLEAN"))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	taken := d.FS.Remove(d.In("CLEAN"))
	if taken == nil {
		taken = d.SyncDir(d.Root) // syncfs would also wait for what other programs have written
	}
	return err == nil && d.Failed(taken) == nil
}

// Close writes the clean-shutdown marker if all stored content is verified. Then it releases the directory.
func (d *Store) Close() error {
	if d.CheckPlace() != nil {
		return d.unlock()
	}
	d.saveFloor()
	if err := d.saveRequests(); err != nil {
		d.Log.Warn("after the next start, content that many clients use may be evicted early", zap.Error(err))
	}
	if (d.Clean || d.Scanned.Load()) && d.Damaged.Load() == 0 && d.Index.AllVerified() && d.Writable() {
		if err := d.writeCleanMarker(); err != nil {
			d.Log.Warn("cannot mark a clean stop; the next start will verify all files", zap.Error(err))
		}
	}
	return d.unlock()
}

// unlock unlocks the directory.
func (d *Store) unlock() error {
	lock := d.lock.Load()
	if lock == nil {
		return nil
	}
	system.Unlock(lock)
	return lock.Close()
}

// AllVerified reports whether all files in the index are verified.
func (b *Index) AllVerified() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := id(lists); i <= b.last; i++ {
		if r := b.at(i); r.exists() && !r.verified {
			return false
		}
	}
	return true
}

// writeCleanMarker records that all stored content is verified and synced.
func (d *Store) writeCleanMarker() error {
	err := d.syncAll()
	if errors.Is(err, errors.ErrUnsupported) {
		err = nil
		for _, path := range d.partials() { // stored files were synced before they were renamed
			err = errors.Join(err, d.SyncFile(path))
		}
	}
	if err != nil {
		return err
	}
	return d.ReplaceFile(d.In("CLEAN"), nil)
}
