package audit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// A line that a full disk cut off is removed, so that the next one does not continue it.
func TestAuditRemovesPartOfLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	a, err := openFile(path, zap.NewNop())
	check(t, err)
	defer a.close()
	for _, c := range []struct{ written, want string }{{"one\ntw", "one\n"}, {"three\n", "one\nthree\n"}, {"fo", "one\nthree\n"}} {
		_, err := a.file.Load().WriteString(c.written)
		check(t, err)
		a.removePart([]byte(c.written))
		if got, _ := os.ReadFile(path); string(got) != c.want {
			t.Errorf("after %q: %q", c.written, got)
		}
	}
}

// A write that was stuck until the server had ended makes no new file.
func TestAuditEndsWithServer(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	a, err := openFile(path, zap.NewNop())
	check(t, err)
	a.close()
	check(t, os.Remove(path))
	if _, err := a.Write([]byte("late\n")); !errors.Is(err, os.ErrClosed) {
		t.Errorf("%v", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%v", err)
	}
}

// A log that cannot be opened is a fault of the configuration, which names the key and the cause.
func TestAuditCannotBeOpened(t *testing.T) {
	for path, want := range map[string]string{
		filepath.Join(t.TempDir(), "missing", "audit.jsonl"): "no such file or directory",
		t.TempDir(): "is a directory",
	} {
		_, err := open(config.Config{Access: config.ClientAccess{Audit: path}}, zap.NewNop())
		if err == nil || !strings.Contains(err.Error(), "access.audit") || !strings.Contains(err.Error(), want) {
			t.Errorf("%v", err)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
