package metadata

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// TestTableReadOnly checks that the metadata can be used on a read-only disk.
func TestTableReadOnly(t *testing.T) {
	path, facts := writtenDB(t, 100, 100)
	dir := filepath.Dir(path)
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		t.Skip("cannot mount: ", err)
	}
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
	if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Skip("cannot mount read-only: ", err)
	}
	tab := Open(path, zap.NewNop())
	if n, err := checkRecords(tab, facts); n != 100 || err != nil {
		t.Errorf("%d facts, %v", n, err)
	}
	if err := checkUsable(tab); err != nil {
		t.Error(err)
	}
	tab.Close()
}

// TestTableFullDisk checks that records that cannot be written wait, and that records in the file stay.
func TestTableFullDisk(t *testing.T) {
	path, facts := writtenDB(t, 100, 100)
	dir := t.TempDir()
	if err := unix.Mount("tidepool", dir, "tmpfs", 0, "size=512k"); err != nil {
		t.Skip("cannot mount: ", err)
	}
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
	small, filler := filepath.Join(dir, "facts.db"), filepath.Join(dir, "filler")
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(small, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filler, make([]byte, 512<<10), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	tab := Open(small, zap.NewNop())
	for i := range 500 {
		k, v := fmt.Sprint("late", i), string(randomBytes(uint64(i), 200))
		tab.Put(k, []byte(v))
		facts[k] = v
	}
	tab.Flush()
	if n, err := checkRecords(tab, facts); n != 600 || err != nil || tab.resets != 0 || !tab.failing {
		t.Errorf("%d facts, %v; %d resets, failing %v", n, err, tab.resets, tab.failing)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	tab.Close()
	tab = Open(small, zap.NewNop())
	if n, err := checkRecords(tab, facts); n != 600 || err != nil {
		t.Errorf("then %d facts, %v", n, err)
	}
	tab.Close()
}

// TestPrunedPages checks that the pages of the file do not count as this process's memory after all of it was read.
func TestPrunedPages(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	path, facts := writtenDB(t, 20_000, 200)
	tab := Open(path, zap.NewNop())
	defer tab.Close()
	seen := 0
	tab.Prune(t.Context(), func(string, []byte) bool { seen++; return true })
	if kept := residentKiB(t, path); seen != len(facts) || kept > 400 {
		t.Errorf("%d KiB of the file are in memory after %d records were read", kept, seen)
	}
	if n, err := checkRecords(tab, facts); n != len(facts) || err != nil {
		t.Errorf("%d records, %v", n, err)
	}
	if used := residentKiB(t, path); used < 4000 {
		t.Errorf("%d KiB after all records were read again", used)
	}
}

// residentKiB returns how much of a mapped file is in this process's memory.
func residentKiB(t *testing.T, path string) (sum int) {
	text, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Skip(err)
	}
	ours := false
	for line := range strings.Lines(string(text)) {
		switch parts := strings.Fields(line); {
		case strings.Contains(parts[0], "-"):
			ours = parts[len(parts)-1] == path
		case ours && parts[0] == "Rss:":
			n, err := strconv.Atoi(parts[1])
			if err != nil {
				t.Fatal(err)
			}
			sum += n
		}
	}
	return sum
}
