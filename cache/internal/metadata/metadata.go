// Package metadata is a small key-value store for records that may be lost. It answers from memory and survives a
// damaged file.
package metadata

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"go.uber.org/zap"
)

// DB is an open store. It answers from memory and writes to disk in the background. Each record has a checksum, and a damaged
// one is treated as missing. A database that cannot be read is moved aside and replaced by an empty one.
type DB struct {
	path   string
	log    *zap.Logger
	handle atomic.Pointer[dbHandle] // nil if there is only memory

	opening     sync.Mutex // locked while the database is opened
	resets      int        // number of times the database was replaced
	openError   string     // the error of the last attempt to open it
	compactSize int64      // see the constant compactSize

	lastError  atomic.Pointer[error]     // why the file could not be opened
	fresh      atomic.Bool               // the file was missing or empty when it was first opened
	setAsideAt atomic.Pointer[time.Time] // when a damaged file was last replaced
	onLoss     atomic.Pointer[func()]
	changes    atomic.Uint64
	flush      *time.Timer // runs while records wait
	flushing   sync.Mutex  // so that an older value is not written after a newer one

	mu      sync.Mutex // guards the fields below; locked only briefly
	recent  simplelru.LRUCache[string, []byte]
	waiting map[string][]byte // not in the file yet; a nil value deletes the key
	isDue   bool              // the flush timer is set for more than renewals
	failing bool              // the last write failed
}

// dbHandle is an open database. If its file is damaged, bbolt may panic or cause a memory fault, and leave locks
// locked. So each use runs in its own goroutine. When one of them finds the damage, all others stop waiting and leave
// their goroutines behind.
type dbHandle struct {
	db     *bbolt.DB
	opened *os.File    // db's own descriptor
	file   fs.FileInfo // nil: unknown
	broken chan struct{}
	damage chan error // from a read that nobody may be waiting for anymore; the next use acts on it

	overdueReads atomic.Int32
	bypassing    sync.Mutex // see bypass
	lostFileLock bool       // another program locked the file during a bypass; guarded by bypassing
}

const (
	// maxRecent is how many records are kept in memory, of about 200 bytes each.
	maxRecent = 1 << 16
	// flushInterval limits how many records a killed process loses.
	flushInterval = 200 * time.Millisecond
	// renewalInterval is how long renewals may wait, and maxRenewal how far a crash can therefore set back the time in a record.
	renewalInterval, maxRenewal = 10 * time.Minute, 6 * time.Hour
	// maxWaiting limits the number of records that wait to be written.
	maxWaiting = 1 << 17
	// batchSize is how many records are read or deleted at once, so that others do not wait long.
	batchSize = 1 << 10
	// retryInterval is the pause after a failed write.
	retryInterval = 10 * time.Second
)

var (
	factsBucket   = []byte("facts")
	errNoDatabase = errors.New("no database")
	errCorrupt    = errors.New("corrupt")
	castagnoli    = crc32.MakeTable(crc32.Castagnoli)
)

// Open opens the store at path. It always succeeds: without a usable file the records are in memory only.
func Open(path string, log *zap.Logger) *DB { return openDB(path, compactSize, log) }

func openDB(path string, compactSize int64, log *zap.Logger) *DB {
	recent, _ := simplelru.NewLRU[string, []byte](maxRecent, nil) // fails only for a size below 1
	t := &DB{path: path, log: log, compactSize: compactSize, flush: time.NewTimer(flushInterval), recent: recent, waiting: map[string][]byte{}}
	file, err := os.Lstat(path)
	t.fresh.Store(errors.Is(err, fs.ErrNotExist) || err == nil && file.Size() == 0)
	t.open()
	return t
}

// IsNew reports whether there was no file of an earlier process, or an empty one.
func (t *DB) IsNew() bool { return t.fresh.Load() }

// SetAsideAt returns when this process last replaced a damaged file with an empty one; zero: never.
func (t *DB) SetAsideAt() time.Time {
	if at := t.setAsideAt.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// OnLoss has fn called whenever records turn out to be lost, and immediately if the file has none or cannot be read. fn may call Put.
func (t *DB) OnLoss(fn func()) {
	t.onLoss.Store(&fn)
	if hasRecords, _ := view(t, func(*bbolt.Bucket) bool { return true }); !hasRecords {
		fn()
	}
}

func (t *DB) reportLoss() {
	if fn := t.onLoss.Load(); fn != nil {
		(*fn)()
	}
}

// IsUnlinked reports whether somebody has removed or replaced the open file, so that the next process will not find what is written to it.
func (t *DB) IsUnlinked() bool {
	open := t.handle.Load()
	if open == nil || open.file == nil {
		return false
	}
	file, err := os.Lstat(t.path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(file, open.file)
}

// Unsaved returns an error while there is no file, so that all records end with this process.
func (t *DB) Unsaved() error {
	if t.handle.Load() != nil {
		return nil
	}
	if err := t.lastError.Load(); err != nil {
		return *err
	}
	return errNoDatabase
}

// Changes returns a number that is greater after each change of a record.
func (t *DB) Changes() uint64 { return t.changes.Load() }

// Get returns the value of key, or nil if there is none. The caller must not change it.
func (t *DB) Get(key string) []byte {
	if v, ok := t.Cached(key); ok {
		return v
	}
	v, err := view(t, func(b *bbolt.Bucket) []byte { return t.verify([]byte(key), b.Get([]byte(key))) })
	t.mu.Lock()
	defer t.mu.Unlock()
	if newer, ok := t.cachedLocked(key); ok { // set while the file was read
		return newer
	}
	if err == nil {
		t.recent.Add(key, v)
	}
	return v
}

// Cached returns the value of key if it is in memory. A nil value means that the key does not exist.
func (t *DB) Cached(key string) (value []byte, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cachedLocked(key)
}

func (t *DB) cachedLocked(key string) (value []byte, ok bool) {
	if value, ok = t.waiting[key]; ok {
		return value, true
	}
	return t.recent.Get(key)
}

// Put sets the value of key. A nil value deletes the key.
func (t *DB) Put(key string, value []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.changes.Add(1)
	t.recent.Add(key, value)
	t.write(key, value)
}

// Renew is Put for a record in which only a time has advanced. Small advances wait for the next commit, because a commit for each cache
// hit would wear out flash storage.
func (t *DB) Renew(key string, value []byte, advance time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.changes.Add(1)
	t.recent.Add(key, value)
	if advance < 0 || advance > maxRenewal || len(t.waiting) >= batchSize {
		t.write(key, value)
		return
	}
	if len(t.waiting) == 0 {
		t.flush.Reset(renewalInterval)
	}
	t.waiting[key] = value
}

// PutMemory sets the value of key in memory only.
func (t *DB) PutMemory(key string, value []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.changes.Add(1)
	t.recent.Add(key, value)
}

// write queues a record to be written, unless too many are waiting. t.mu must be held.
func (t *DB) write(key string, value []byte) {
	if !t.isDue {
		t.isDue = true
		t.flush.Reset(flushInterval)
	}
	if _, ok := t.waiting[key]; ok || len(t.waiting) < maxWaiting {
		t.waiting[key] = value
	}
}

// MakeRoom writes the waiting records if there are many. Call it between very many changes, which would otherwise be dropped.
func (t *DB) MakeRoom() {
	t.mu.Lock()
	isFull := len(t.waiting) >= maxWaiting/2 && !t.failing
	t.mu.Unlock()
	if isFull {
		t.Flush()
	}
}

// Run writes new records to the file until ctx ends.
func (t *DB) Run(ctx context.Context) {
	for {
		select {
		case <-t.flush.C:
			t.Flush()
		case <-ctx.Done():
			return
		}
	}
}

// Flush writes all waiting records. If that fails, they wait for the next time.
func (t *DB) Flush() bool {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.mu.Lock()
	batch := maps.Clone(t.waiting)
	t.mu.Unlock()
	if len(batch) == 0 {
		return true
	}
	t.closeIfWritableAgain()
	if t.handle.Load() == nil {
		t.open()
	}
	err := t.withDB(func(db *bbolt.DB) error {
		return db.Update(func(tx *bbolt.Tx) error { return write(tx, batch) })
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil && !t.failing {
		t.log.Warn("cannot write metadata", zap.Error(err))
	}
	if t.failing = err != nil; t.failing {
		t.flush.Reset(retryInterval)
		return false
	}
	for k, v := range batch {
		if now := t.waiting[k]; bytes.Equal(now, v) && (now == nil) == (v == nil) { // otherwise it was set again
			delete(t.waiting, k)
		}
	}
	if t.isDue = len(t.waiting) > 0; t.isDue {
		t.flush.Reset(flushInterval)
	}
	return true
}

// write writes the records in the order of their keys. So each page of a large database is found and changed once.
func write(tx *bbolt.Tx, batch map[string][]byte) error {
	b, err := tx.CreateBucketIfNotExists(factsBucket)
	for _, k := range slices.Sorted(maps.Keys(batch)) {
		if err != nil {
			break
		}
		if v := batch[k]; v == nil {
			err = b.Delete([]byte(k))
		} else {
			err = b.Put([]byte(k), seal([]byte(k), v))
		}
	}
	return err
}

// seal appends a checksum to a value, because the database has none.
func seal(key, value []byte) []byte {
	return binary.LittleEndian.AppendUint32(bytes.Clone(value), factSum(key, value))
}

// unseal returns the value that seal was given, or nil if the checksum is wrong.
func unseal(key, sealed []byte) []byte {
	n := len(sealed) - crc32.Size
	if n < 0 || factSum(key, sealed[:n]) != binary.LittleEndian.Uint32(sealed[n:]) {
		return nil
	}
	return append([]byte{}, sealed[:n]...)
}

// verify is unseal that reports a corrupt record as a loss.
func (t *DB) verify(key, sealed []byte) []byte {
	value := unseal(key, sealed)
	if value == nil && sealed != nil {
		t.reportLoss()
	}
	return value
}

func factSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// Close writes the waiting records, if possible, and closes the database.
func (t *DB) Close() {
	_ = t.Flush()
	if b := t.handle.Swap(nil); b != nil && len(b.damage) == 0 { // a damaged database may never release its locks
		b.bypassing.Lock()
		defer b.bypassing.Unlock()
		if err := recoverPanic(b.db.Close); err != nil {
			t.log.Warn("cannot close the metadata database", zap.Error(err))
		}
	}
}

// withDB calls fn with the database, for at most one commit.
func (t *DB) withDB(fn func(*bbolt.DB) error) error {
	b := t.handle.Load()
	if b == nil {
		return errNoDatabase
	}
	done := make(chan error, 1)
	go func() {
		b.awaitBypass()
		done <- recoverPanic(func() error { return fn(b.db) })
	}()
	return t.await(b, done)
}

// await returns the result of a use of the database. If the database turns out to be damaged, it is replaced.
func (t *DB) await(b *dbHandle, done <-chan error) (err error) {
	select {
	case err = <-done:
	case err = <-b.damage:
	case <-b.broken:
		return errNoDatabase
	}
	isUnmapped := errors.Is(err, berrors.ErrInvalidMapping) // after a failed mmap, bbolt needs to be reopened
	if !isUnmapped && !damaged(err) {
		return err
	}
	t.reportLoss() // first, because reads find nothing from here on
	if t.handle.CompareAndSwap(b, nil) {
		close(b.broken)
		if isUnmapped {
			_ = recoverPanic(b.db.Close)
		} else {
			t.setAside(err)
		}
		t.open()
	}
	return err
}

// recoverPanic calls fn. If bbolt panics or causes a memory fault because of a damaged file, it returns an error.
func recoverPanic(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", errCorrupt, r)
		}
	}()
	return fn()
}

// signsOfDamage are the errors that only another file can cure.
var signsOfDamage = []error{
	errCorrupt, berrors.ErrInvalid, berrors.ErrVersionMismatch, berrors.ErrChecksum, berrors.ErrIncompatibleValue, syscall.EACCES,
}

// damaged reports whether err proves that the file is unusable. An unrecognized error does not: bbolt reports a full disk as plain text.
func damaged(err error) bool {
	isTruncated := err != nil && strings.HasPrefix(err.Error(), "file size too small")
	return isTruncated || slices.ContainsFunc(signsOfDamage, func(sign error) bool { return errors.Is(err, sign) })
}
