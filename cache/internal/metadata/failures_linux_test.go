package metadata

import (
	"os"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// reopenAs gives the database's descriptor another access mode, so that some system calls fail.
func reopenAs(t *testing.T, db *DB, mode int) {
	t.Helper()
	file, err := os.OpenFile(db.path, mode, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := unix.Dup3(int(file.Fd()), int(db.handle.Load().opened.Fd()), unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
}

func TestDatabaseThatCannotGrowIsKept(t *testing.T) {
	for call, mode := range map[string]int{"ftruncate": os.O_RDONLY, "mmap": os.O_WRONLY} {
		t.Run(call, func(t *testing.T) {
			path, facts := writtenDB(t, 10, 100)
			db := Open(path, zap.NewNop())
			reopenAs(t, db, mode)
			facts["large"] = string(randomBytes(1, 1<<20))
			db.Put("large", []byte(facts["large"]))
			if db.Flush() {
				t.Fatal("the write succeeded, want it to fail")
			}
			reopenAs(t, db, os.O_RDWR)
			db.Flush()
			db.Close()
			db = Open(path, zap.NewNop())
			defer db.Close()
			if n, err := checkRecords(db, facts); n != len(facts) || err != nil {
				t.Errorf("%d records (%v), want all %d", n, err, len(facts))
			}
		})
	}
}
