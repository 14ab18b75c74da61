package accounts_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
)

// TestFirstAccount writes the first user of a machine on which there is no directory for the file yet.
func TestFirstAccount(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tidepool", "users")
	if err := accounts.Change(file, func([]byte) ([]byte, error) { return []byte("ann:x\n"), nil }); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "ann:x\n" {
		t.Errorf("%q, %v", b, err)
	}
}

// TestChangeKeepsFilesReadable checks that no command writes a file that is too large for a server.
func TestChangeKeepsFilesReadable(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "users")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, accounts.MaxFile)); err != nil {
		t.Fatal(err)
	}
	err := accounts.Change(path, func(b []byte) ([]byte, error) { return append(b, "ann:x\n"...), nil })
	if info, statErr := os.Stat(path); err == nil || statErr != nil || info.Size() != accounts.MaxFile {
		t.Errorf("%v, %v: the file has %d bytes", err, statErr, info.Size())
	}
}

// TestChangesAtTheSameTime removes users with as many commands at once. None of them is back afterwards.
func TestChangesAtTheSameTime(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "users")
	const many = 20
	var users strings.Builder
	for i := range many {
		fmt.Fprintf(&users, "user%d:x\n", i)
	}
	if err := os.WriteFile(path, []byte(users.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	var commands sync.WaitGroup
	for i := range many {
		commands.Go(func() {
			err := accounts.Change(path, func(b []byte) ([]byte, error) {
				b, _, err := accounts.RemoveUser(b, fmt.Sprint("user", i))
				return b, err
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()
	if b, err := os.ReadFile(path); err != nil || strings.Contains(string(b), "user") || len(accounts.Revocations(b)) != 20 {
		t.Errorf("%v; the file is\n%s", err, b)
	}
}
