package metadata

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// writtenDB creates a database with n records of random size, and returns its path and the records.
func writtenDB(t testing.TB, n, size int) (path string, facts map[string]string) {
	t.Helper()
	path, facts = filepath.Join(t.TempDir(), "facts.db"), map[string]string{}
	tab := Open(path, zap.NewNop())
	r := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		k, v := fmt.Sprintf("%c%06d", 'a'+i%5, i), string(randomBytes(r.Uint64(), 10+r.IntN(size)))
		tab.Put(k, []byte(v))
		facts[k] = v
		if i%100 == 99 {
			tab.Flush()
		}
	}
	tab.Close()
	return path, facts
}

// checkRecords checks that a database has only records that were put into it. It returns how many of them it has.
func checkRecords(t *DB, facts map[string]string) (n int, err error) {
	for k, want := range facts {
		if got := t.Get(k); got != nil && string(got) != want {
			return n, fmt.Errorf("%q is %q, was %q", k, got, want)
		} else if got != nil {
			n++
		}
	}
	for _, prefix := range []string{"", "a", "c0"} {
		t.Scan(prefix, func(k string, v []byte) bool {
			if facts[k] != string(v) {
				err = fmt.Errorf("%q is %q, was %q", k, v, facts[k])
			}
			return err == nil
		})
	}
	return n, err
}

// checkUsable checks that a database still works.
func checkUsable(t *DB) error {
	t.Put("new", []byte("fact"))
	t.Flush()
	if got := t.Get("new"); string(got) != "fact" {
		return fmt.Errorf("a new fact is %q", got)
	}
	return nil
}

// within fails the test if do does not return.
func within(t *testing.T, what string, do func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatalf("%s: hangs", what)
	}
}

// TestTableDamaged opens databases that are truncated, zeroed, corrupted, from another program, or no files at all. It
// also damages them during use. Opening must succeed, no wrong record may be returned, and new records must be
// accepted.
func TestTableDamaged(t *testing.T) {
	testenv.Extended(t)
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	source, facts := writtenDB(t, 300, 1500)
	whole, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}
	page := os.Getpagesize()
	type damage struct {
		name string
		do   func(path string) error
	}
	var cases []damage
	for i := range 40 {
		at := int64(len(whole)) * int64(i) / 40
		if i%2 == 1 {
			at = at / int64(page) * int64(page)
		}
		cases = append(cases, damage{fmt.Sprintf("cut at %d", at), func(p string) error { return os.Truncate(p, at) }})
	}
	over := func(name string, at int64, b []byte) {
		cases = append(cases, damage{name, func(p string) error {
			f, err := os.OpenFile(p, os.O_RDWR, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt(b, at)
			return errors.Join(err, f.Close())
		}})
	}
	for i := 0; i*page < len(whole); i += 1 + len(whole)/page/15 {
		over(fmt.Sprintf("page %d of zeroes", i), int64(i*page), make([]byte, page))
		over(fmt.Sprintf("page %d of noise", i), int64(i*page), randomBytes(uint64(i), page))
	}
	over("both meta pages of zeroes", 0, make([]byte, 2*page))
	for i := range 30 {
		at := rand.New(rand.NewPCG(9, uint64(i))).IntN(len(whole))
		over(fmt.Sprintf("bit at %d", at), int64(at), []byte{whole[at] ^ 1<<(i%8)})
	}
	for _, c := range cases {
		for _, running := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/running %v", c.name, running), func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "facts.db")
				if err := os.WriteFile(path, whole, 0o600); err != nil {
					t.Fatal(err)
				}
				within(t, c.name, func() { testTableDamaged(t, path, facts, running, c.do) })
			})
		}
	}
}

func testTableDamaged(t *testing.T, path string, facts map[string]string, running bool, damage func(string) error) {
	var tab *DB
	if running {
		tab = Open(path, zap.NewNop())
	}
	if err := damage(path); err != nil {
		t.Error(err)
		return
	}
	if !running {
		tab = Open(path, zap.NewNop())
	}
	var wg sync.WaitGroup
	for range 3 { // at the same time, because one that panics may hold locks that the others need
		wg.Go(func() {
			if _, err := checkRecords(tab, facts); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Go(func() { tab.Flush() })
	wg.Wait()
	if err := checkUsable(tab); err != nil {
		t.Error(err)
	}
	tab.Close()
	tab = Open(path, zap.NewNop())
	if _, err := checkRecords(tab, facts); err != nil {
		t.Log(err) // the new record
	}
	if err := checkUsable(tab); err != nil {
		t.Error(err)
	}
	tab.Close()
}

// TestTableReplaced replaces the database by something else.
func TestTableReplaced(t *testing.T) {
	other := func(options bbolt.Options) func(string) error {
		return func(p string) error {
			options.Timeout = time.Second
			db, err := bbolt.Open(p, 0o600, &options)
			if err != nil {
				return err
			}
			return errors.Join(db.Update(func(tx *bbolt.Tx) error {
				b, err := tx.CreateBucket([]byte("other"))
				if err == nil {
					err = b.Put([]byte("lnot ours"), []byte("nothing of ours"))
				}
				return err
			}), db.Close())
		}
	}
	newer := func(p string) error {
		if err := other(bbolt.Options{})(p); err != nil {
			return err
		}
		f, err := os.OpenFile(p, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		for _, at := range []int64{20, int64(os.Getpagesize()) + 20} { // the version number in both meta pages
			_, e := f.WriteAt(binary.LittleEndian.AppendUint32(nil, 99), at)
			err = errors.Join(err, e)
		}
		return errors.Join(err, f.Close())
	}
	const foreignText = "a file of somebody else\n"
	foreign := filepath.Join(t.TempDir(), "foreign")
	if err := os.WriteFile(foreign, []byte(foreignText), 0o600); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if text, err := os.ReadFile(foreign); string(text) != foreignText {
			t.Errorf("the target of the symlink has %.100q (%v), want it unchanged", text, err)
		}
	}()
	cases := map[string]func(string) error{
		"directory":               func(p string) error { return os.MkdirAll(p+"/a", 0o700) },
		"pipe":                    func(p string) error { return unix.Mkfifo(p, 0o600) },
		"symlink":                 func(p string) error { return os.Symlink(foreign, p) },
		"empty":                   func(p string) error { return os.WriteFile(p, nil, 0o600) },
		"one byte":                func(p string) error { return os.WriteFile(p, []byte{0}, 0o600) },
		"text":                    func(p string) error { return os.WriteFile(p, bytes.Repeat([]byte("hello\n"), 4000), 0o600) },
		"noise":                   func(p string) error { return os.WriteFile(p, randomBytes(3, 1<<20), 0o600) },
		"foreign database":        other(bbolt.Options{}),
		"newer database":          newer,
		"no list of what is free": other(bbolt.Options{NoFreelistSync: true}),
		"other page size":         other(bbolt.Options{PageSize: 16 << 10, NoFreelistSync: true}),
	}
	for name, do := range cases {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "facts.db")
			if err := do(path); err != nil {
				t.Fatal(err)
			}
			within(t, name, func() {
				for range 2 {
					tab := Open(path, zap.NewNop())
					if err := checkUsable(tab); err != nil {
						t.Error(err)
					}
					if v := tab.Get("lnot ours"); v != nil {
						t.Errorf("believes %q", v)
					}
					if tab.handle.Load() == nil {
						t.Error("no database")
					}
					tab.Close()
				}
			})
		})
	}
}

// TestTableLocked checks that a database that another process has locked is not waited for and not replaced.
func TestTableLocked(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	path, facts := writtenDB(t, 100, 100)
	db, err := bbolt.Open(path, 0o600, nil) // the lock belongs to the file descriptor
	if err != nil {
		t.Fatal(err)
	}
	tab := Open(path, zap.NewNop())
	if n, err := checkRecords(tab, facts); n != 0 || err != nil {
		t.Errorf("%d facts, %v", n, err)
	}
	if err := checkUsable(tab); err != nil {
		t.Error(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if !tab.Flush() {
		t.Error("not written")
	}
	if n, err := checkRecordsExcept(tab, facts, "new"); n != 100 || err != nil {
		t.Errorf("after it was let go: %d facts, %v", n, err)
	}
	tab.Close()
	tab = Open(path, zap.NewNop())
	if string(tab.Get("new")) != "fact" {
		t.Error("what was put meanwhile was not written")
	}
	tab.Close()
}

// checkRecordsExcept is honest for a database with one more record.
func checkRecordsExcept(t *DB, facts map[string]string, key string) (int, error) {
	all := map[string]string{key: string(t.Get(key))}
	maps.Copy(all, facts)
	n, err := checkRecords(t, all)
	return n - 1, err
}

// TestTablePanic checks a panic inside the database while its locks are locked. Neither current nor later uses
// may hang.
func TestTablePanic(t *testing.T) {
	path, facts := writtenDB(t, 100, 100)
	tab := Open(path, zap.NewNop())
	waits, release := make(chan struct{}), make(chan struct{})
	within(t, "a use beside a panic", func() {
		var wg sync.WaitGroup
		wg.Go(func() {
			// This use hangs as if it waited for a lock.
			err := tab.withDB(func(*bbolt.DB) error { close(waits); <-release; return nil })
			if !errors.Is(err, errNoDatabase) {
				t.Errorf("the one who waits hears %v", err)
			}
		})
		<-waits
		_ = tab.withDB(func(*bbolt.DB) error { panic("said the test") })
		wg.Wait()
	})
	close(release)
	if err := checkUsable(tab); err != nil {
		t.Error(err)
	}
	if n, err := checkRecordsExcept(tab, facts, "new"); n != 0 || err != nil {
		t.Errorf("%d facts, %v", n, err)
	}
	for range maxResets + 2 { // more often than the database is replaced
		_ = tab.withDB(func(*bbolt.DB) error { panic("said the test") })
		if err := checkUsable(tab); err != nil {
			t.Error(err)
		}
	}
	tab.Close()
	if files, _ := filepath.Glob(path + "*"); len(files) > 2 {
		t.Errorf("left %q", files)
	}
}

// TestTableLatest checks that a read never returns an old value, whatever is being written at the same time.
func TestTableLatest(t *testing.T) {
	tab := Open(filepath.Join(t.TempDir(), "facts.db"), zap.NewNop())
	var over atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !over.Load() {
			tab.Flush()
		}
	})
	for i := range 4 {
		wg.Go(func() {
			key := fmt.Sprint("k", i)
			for n := range 3000 {
				var want []byte
				if n%7 != 0 {
					want = []byte(fmt.Sprint(n))
				}
				tab.Put(key, want)
				if n%3 == 0 {
					tab.mu.Lock()
					tab.recent.Remove(key)
					tab.mu.Unlock()
				}
				if got := tab.Get(key); !bytes.Equal(got, want) {
					t.Errorf("%s is %q, was set to %q", key, got, want)
				}
				var scanned []byte
				tab.Scan(key, func(_ string, v []byte) bool { scanned = v; return true })
				if !bytes.Equal(scanned, want) {
					t.Errorf("%s is %q in a scan, was set to %q", key, scanned, want)
				}
			}
			over.Store(true)
		})
	}
	wg.Wait()
	tab.Close()
}

// TestTableScan checks that a scan returns all records under a prefix, even if they need more than one transaction. Its
// function may use the database.
func TestTableScan(t *testing.T) {
	path, facts := writtenDB(t, 5*batchSize+5, 100)
	tab := Open(path, zap.NewNop())
	tab.Put("b-unwritten", []byte("x"))
	facts["b-unwritten"] = "x"
	seen := map[string]bool{}
	tab.Scan("b", func(k string, _ []byte) bool {
		if k[0] != 'b' || seen[k] {
			t.Errorf("%q", k)
		}
		seen[k] = true
		tab.Put(k, nil)
		return true
	})
	if want := batchSize + 2; len(seen) != want {
		t.Errorf("%d seen, want %d", len(seen), want)
	}
	tab.Scan("b", func(k string, _ []byte) bool {
		t.Errorf("%q was deleted", k)
		return false
	})
	n := 0
	tab.Scan("c", func(string, []byte) bool { n++; return n < 10 })
	if n != 10 {
		t.Errorf("%d after it was told to stop", n)
	}
	tab.Close()
}

// TestTableCompacts checks that a database that was once large becomes small again.
func TestTableCompacts(t *testing.T) {
	path, facts := writtenDB(t, 20_000, 100)
	size := func() int64 {
		fi, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		return fi.Size()
	}
	before := size()
	tab := Open(path, zap.NewNop())
	for k := range facts {
		if k > "a001" {
			tab.Put(k, nil)
			delete(facts, k)
		}
	}
	tab.Close()
	if size() < before {
		t.Fatal("smaller by itself")
	}
	tab = openDB(path, before/2, zap.NewNop())
	if size() > before/4 {
		t.Errorf("%d bytes, were %d", size(), before)
	}
	if n, err := checkRecords(tab, facts); n != len(facts) || err != nil {
		t.Errorf("%d of %d facts, %v", n, len(facts), err)
	}
	if err := checkUsable(tab); err != nil {
		t.Error(err)
	}
	tab.Close()
}

// TestPruneInBatches checks that old metadata is deleted in batches, because each lookup also has to search the
// records that are waiting to be written.
func TestPruneInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 5000
		tab := Open(filepath.Join(t.TempDir(), "facts.db"), zap.NewNop())
		defer tab.Close()
		for i := range uint64(n) {
			tab.Put(string(binary.BigEndian.AppendUint64(nil, i)), []byte("old"))
		}
		tab.Flush()
		done := make(chan struct{})
		go func() {
			defer close(done)
			tab.Prune(t.Context(), func(string, []byte) bool { return false })
		}()
		synctest.Wait()
		if waiting := len(tab.waitingUnder("")); waiting > n/2 {
			t.Errorf("%d facts wait to be deleted", waiting)
		}
		<-done
		tab.Flush()
		tab.scanFile("", func(string, []byte) bool { t.Error("a fact is left"); return false })
	})
}

// TestPruneKeepsNewer sets records again after Prune has read them, also with the value that they had. What keep says depends on the
// value and on what was done before the record was set.
func TestPruneKeepsNewer(t *testing.T) {
	tab := Open(filepath.Join(t.TempDir(), "facts.db"), zap.NewNop())
	defer tab.Close()
	for i := range 5 {
		tab.Put(strconv.Itoa(i), []byte("old"))
	}
	tab.Flush()
	stored, asked := false, map[string]int{}
	tab.Prune(t.Context(), func(key string, value []byte) bool {
		asked[key]++
		keep := string(value) == "new" || key == "3" && stored
		switch {
		case key == "1" && asked[key] == 1:
			tab.Put("2", []byte("new"))
			tab.Flush()
		case key == "3" && asked[key] <= 2: // it is set again between the last look at it and its deletion
			stored = asked[key] == 2
			tab.Put("3", []byte("old"))
			tab.Flush()
		}
		return keep
	})
	tab.Flush()
	left := map[string]string{}
	tab.Scan("", func(key string, value []byte) bool { left[key] = string(value); return true })
	if want := map[string]string{"2": "new", "3": "old"}; !maps.Equal(left, want) {
		t.Errorf("%v, want %v", left, want)
	}
}

func randomBytes(seed uint64, n int) []byte {
	b := make([]byte, n)
	r := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)})
	_, _ = r.Read(b)
	return b
}
