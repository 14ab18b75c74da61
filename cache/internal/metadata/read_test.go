package metadata

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"
	"go.uber.org/zap"
)

// metalockOf returns the lock that bbolt holds while a commit is stuck on a frozen file system.
func metalockOf(h *dbHandle) *sync.Mutex {
	return (*sync.Mutex)(reflect.ValueOf(h.db).Elem().FieldByName("metalock").Addr().UnsafePointer())
}

func TestReadsBypassAStuckCommit(t *testing.T) {
	path, facts := writtenDB(t, 500, 100)
	tab := Open(path, zap.NewNop())
	defer tab.Close()
	h := tab.handle.Load()
	metalock := metalockOf(h)
	metalock.Lock()
	defer metalock.Unlock()
	within(t, "reading", func() {
		tab.Scan("", func(string, []byte) bool { return true }) // first, so that the race detector sees an overdue scan
		if n, err := checkRecords(tab, facts); n != len(facts) || err != nil {
			t.Errorf("read %d records with error %v, want all %d", n, err, len(facts))
		}
	})
	if n := h.overdueReads.Load(); n != 1 {
		t.Errorf("%d reads are stuck, want only the first", n)
	}
	h.awaitBypass()
	other, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := syscall.Flock(int(other.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("locking the file returned %v, want it still locked exclusively", err)
	}
}

func TestReadEndsWhenACommitGetsStuckDuringIt(t *testing.T) {
	path, _ := writtenDB(t, 1, 100)
	tab := Open(path, zap.NewNop())
	defer tab.Close()
	metalock := metalockOf(tab.handle.Load())
	defer metalock.Unlock()
	within(t, "reading", func() {
		if ok, err := view(tab, func(*bbolt.Bucket) bool { metalock.Lock(); return true }); !ok || err != nil {
			t.Errorf("got %v and error %v, want the read's result", ok, err)
		}
	})
}

func TestDamageFoundByABypassedReadReplacesTheFile(t *testing.T) {
	path, _ := writtenDB(t, 1, 100)
	tab := Open(path, zap.NewNop())
	h := tab.handle.Load()
	within(t, "using the damaged database", func() {
		defer tab.Close()
		metalockOf(h).Lock()
		tab.Get("first")
		h.awaitBypass()
		if err := os.Truncate(path, 0); err != nil {
			t.Error(err)
		}
		metalockOf(h).Unlock()
		h.damage <- <-h.damage // the stuck read has found it
		tab.Get("second")
		if err := checkUsable(tab); err != nil || tab.resets != 1 {
			t.Errorf("got error %v after %d replacements, want a working database after one", err, tab.resets)
		}
	})
}

func TestFileLockReturnsAfterAnotherReader(t *testing.T) {
	path, _ := writtenDB(t, 1, 100)
	tab := Open(path, zap.NewNop())
	defer tab.Close()
	other, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	flock := func(how int) error { return syscall.Flock(int(other.Fd()), how|syscall.LOCK_NB) }
	h := tab.handle.Load()
	h.overdueReads.Store(1)
	err = h.bypass(func(*bbolt.Tx) error { return flock(syscall.LOCK_SH) })
	if err := errors.Join(err, flock(syscall.LOCK_UN), checkUsable(tab)); err != nil {
		t.Fatal(err)
	}
	if err := flock(syscall.LOCK_SH); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("locking the file returned %v, want it locked again by the next commit", err)
	}
}

func TestBypassLeavesAnEmptyFileAlone(t *testing.T) {
	path, _ := writtenDB(t, 1, 100)
	tab := Open(path, zap.NewNop())
	defer tab.Close()
	h := tab.handle.Load()
	h.overdueReads.Store(1)
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	if err := h.bypass(func(*bbolt.Tx) error { return nil }); err == nil {
		t.Error("the bypass succeeded, want it to decline")
	}
	if data, err := os.ReadFile(path); len(data) != 0 || err != nil {
		t.Errorf("the file has %d bytes, with error %v, want it still empty", len(data), err)
	}
}

// Reads that are still queued for the bypass after a thaw must return to ordinary transactions, which run in parallel.
func TestBypassDeclinesOnceNoReadIsOverdue(t *testing.T) {
	path, _ := writtenDB(t, 1, 100)
	tab := Open(path, zap.NewNop())
	defer tab.Close()
	h := tab.handle.Load()
	for _, overdue := range []int32{1, 0} {
		h.overdueReads.Store(overdue)
		err := h.bypass(func(*bbolt.Tx) error { return nil })
		if wantRead := overdue > 0; (err == nil) != wantRead {
			t.Errorf("with %d overdue reads the bypass returned %v, want success to be %v", overdue, err, wantRead)
		}
	}
}

// The bypass serves one read at a time and delays commits, so a read that merely waits for the disk must not use it.
func TestSlowReadIsNotOverdue(t *testing.T) {
	path, _ := writtenDB(t, 1, 100)
	synctest.Test(t, func(t *testing.T) {
		tab := Open(path, zap.NewNop())
		defer tab.Close()
		overdue, err := view(tab, func(*bbolt.Bucket) int32 {
			time.Sleep(time.Minute)
			return tab.handle.Load().overdueReads.Load()
		})
		if overdue != 0 || err != nil {
			t.Errorf("%d reads are overdue, with error %v, want none", overdue, err)
		}
	})
}

// TestBypassSeesOneCommit reads slowly while commits rewrite every record and grow the file.
func TestBypassSeesOneCommit(t *testing.T) {
	path, _ := writtenDB(t, 0, 0)
	tab := Open(path, zap.NewNop())
	defer tab.Close()
	h := tab.handle.Load()
	h.overdueReads.Store(1)
	h.db.NoSync = true // so that several commits fit into one read
	commit := func(records int) {
		for i := range records {
			tab.Put(fmt.Sprintf("%0100d", i), fmt.Append(nil, records))
		}
		tab.Flush()
	}
	commit(1)
	written := make(chan struct{})
	go func() {
		defer close(written)
		for records := 2; records <= 200; records++ {
			commit(records)
		}
	}()
	for isLast := false; !isLast; {
		select {
		case <-written:
			isLast = true
		default:
		}
		hasRun := false
		err := h.bypass(func(tx *bbolt.Tx) error {
			hasRun = true
			return checkOneCommit(tx.Bucket(factsBucket))
		})
		if err != nil && (hasRun || isLast) { // it may decline while the file grows
			<-written
			t.Fatalf("%v, want the records of one commit", err)
		}
	}
}

// checkOneCommit checks repeatedly that every value is the number of records.
func checkOneCommit(b *bbolt.Bucket) error {
	want := fmt.Sprint(b.Stats().KeyN)
	for range 100 {
		c := b.Cursor()
		for k, v := c.First(); k != nil; k, v = c.Next() {
			if got := string(unseal(k, v)); got != want {
				return fmt.Errorf("one of %s records is %q", want, got)
			}
		}
	}
	return nil
}
